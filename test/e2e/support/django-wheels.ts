import { cpSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { downloadedPackages } from '../../../scripts/parts.ts'

const REQUIREMENTS = ['--no-index', '--find-links wheels', 'django', 'dj-database-url', 'gunicorn', 'psycopg2-binary']

/** Gives a Django project its requirements as wheels in its own folder, so that pip needs no network. */
export function useWheels(folder: string): void {
  cpSync(join(downloadedPackages('new-django'), 'python'), join(folder, 'wheels'), { recursive: true })
  writeFileSync(join(folder, 'requirements.txt'), `${REQUIREMENTS.join('\n')}\n`)
}
