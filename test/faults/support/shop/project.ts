import { execFileSync } from 'node:child_process'
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Settings } from './journal.ts'

export const IMAGE = 'localhost/shop:1'
const NGINX = '/usr/sbin/nginx'

/** What an operator changes. The secret and the grant are those of the site and the database, which keep data and are updated stop-first. */
export interface Edition {
  versions: { db: number; web: number }
  key: string
  isGranted: boolean
}

/** The shop's folder: a site with uploads, a worker and a database, either as programs or as containers behind nginx. */
export class Project {
  readonly folder: string
  readonly notes: string
  edition: Edition = { versions: { db: 1, web: 1 }, key: 'secret-key-1', isGranted: true }
  readonly #private: string

  constructor(directory: string) {
    this.folder = join(directory, 'shop')
    this.notes = join(directory, 'notes')
    this.#private = join(directory, 'private')
    cpSync(join(import.meta.dirname, 'app'), join(this.folder, 'app'), { recursive: true })
    for (const path of [this.notes, this.#private]) mkdirSync(path)
    for (const path of [join(this.notes, 'journal'), join(this.#private, 'file')]) writeFileSync(path, '')
  }

  /** Returns what the processes of a service must note at their start. */
  settingsOf(service: string): Partial<Settings> {
    const { versions, key, isGranted } = this.edition
    if (service !== 'db' && service !== 'web') return { isGranted: false }
    return { version: String(versions[service]), key, isGranted }
  }

  writePrograms(nodes: { db: string; web: string }): void {
    const { versions, isGranted } = this.edition
    const grant = ['net', `write=${this.notes}`]
    const program = (name: string, node: string, env: object) => ({
      path: 'app',
      command: `node ${name}.mjs`,
      label: { node },
      grant,
      env: { NOTES: this.notes, PRIVATE: this.#private, ...env },
    })
    const keeper = (name: 'db' | 'web', env: object) => ({
      ...program(name, nodes[name], { DATA: '{data}', VERSION: String(versions[name]), ...env }),
      secrets: { KEY: 'key' },
      grant: isGranted ? [...grant, `read=${this.#private}`] : grant,
    })
    const uses = { db: 'db:sql' }
    const address = { DB_HOST: '{uses:db.host}', DB_PORT: '{uses:db.port}' }
    const services = {
      db: { ...keeper('db', { SQL_PORT: '{port:sql}' }), ports: { sql: 0 } },
      web: { ...keeper('web', address), uses, hosts: ['shop.example'] },
      worker: { ...program('worker', 'w1', address), uses },
    }
    writeFileSync(join(this.folder, 'p2p.yaml'), JSON.stringify({ name: 'shop', services }))
  }

  /** @returns the grants that the file needs */
  writeCompose(port?: number): string {
    const { versions, key, isGranted } = this.edition
    const mounts = [`${process.execPath}:/bin/node:ro`, `${this.notes}:/notes`, './app:/app:ro']
    const container = (name: string, env: object) => ({
      image: IMAGE,
      command: `node /app/${name}.mjs`,
      restart: 'always',
      volumes: mounts,
      environment: { NOTES: '/notes', PRIVATE: '/private', DB_HOST: 'db', DB_PORT: 5432, ...env },
    })
    const keeper = (name: 'db' | 'web', env: object) => ({
      ...container(name, { DATA: '/data', VERSION: versions[name], KEY: key, ...env }),
      volumes: [...mounts, `${name}:/data`, ...(isGranted ? [`${this.#private}:/private:ro`] : [])],
    })
    const services = {
      db: { ...keeper('db', { SQL_PORT: 5432 }), expose: [5432] },
      web: { ...keeper('web', { PORT: 8000 }), expose: [8000], depends_on: ['db'] },
      worker: { ...container('worker', {}), depends_on: ['db'] },
      proxy: {
        image: IMAGE,
        command: 'nginx -e stderr -c /app/nginx.conf',
        restart: 'always',
        volumes: ['./app:/app:ro'],
        depends_on: ['web'],
        ...(port ? { ports: [`127.0.0.1:${port}:80`] } : { expose: [80] }),
      },
    }
    const project = { name: 'shop', services, volumes: { db: {}, web: {} } }
    writeFileSync(join(this.folder, 'compose.yaml'), JSON.stringify(project))
    return `net,read=${process.execPath},write=${this.notes}${isGranted ? `,read=${this.#private}` : ''}`
  }
}

/** Returns the files of the image: nginx, and the libraries that it and Node.js need. Node.js itself is mounted, because it is large. */
export function imageFiles(): { name: string; content: string | Buffer }[] {
  const libraries = execFileSync('ldd', [process.execPath, NGINX], { encoding: 'utf8' }).match(/\/\S+(?= \(0x)/g)
  return [
    ...[...new Set(libraries)].map((path) => ({ name: path.slice(1), content: readFileSync(path) })),
    { name: 'bin/nginx', content: readFileSync(NGINX) },
    { name: 'etc/passwd', content: 'root:x:0:0::/:/bin/sh\n' },
    { name: 'etc/group', content: 'root:x:0:\n' },
  ]
}
