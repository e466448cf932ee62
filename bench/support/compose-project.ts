import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import type { TestEngine } from '../../test/e2e/support/engine.ts'

export const IMAGE = 'localhost/web:1'
export const SERVER = { Cmd: ['sh', '-c', 'httpd -h /etc; trap exit TERM; sleep 100000 & wait'] }
export const PAGE = { name: 'etc/index.html', content: 'ok\n' }
/** As large as the files of Redis. */
export const DATABASE_BYTES = 40_000_000

export async function docker({ socketPath }: TestEngine, ...args: string[]): Promise<string> {
  return (await promisify(execFile)('/usr/bin/docker', ['--host', `unix://${socketPath}`, ...args])).stdout.trim()
}

/** Returns a Compose file with two stores that have a health check, and six apps that wait for them. */
export function composeFile(database: string, edition: number, image = IMAGE): string {
  const environment = { EDITION: edition }
  const healthcheck = { test: 'wget -q -O - 127.0.0.1', interval: '1s' }
  const healthy = { condition: 'service_healthy' }
  const stores = ['db', 'cache'].map((name) => [
    name,
    { image: database, environment, volumes: [`${name}:/data`], healthcheck },
  ])
  const apps = ['web', 'api', 'admin', 'worker', 'mailer', 'clock'].map((name) => [
    name,
    { image, environment, depends_on: { db: healthy, cache: healthy } },
  ])
  return JSON.stringify({ services: Object.fromEntries([...stores, ...apps]), volumes: { db: {}, cache: {} } })
}
