/* A project with a database and an app, and the numbers that the app must find there. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { type IncomingMessage, request } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { p2p, p2pRunner } from '../../../e2e/support/node-process.ts'
import { PYTHON } from './database.ts'
import { write } from './deployment.ts'
import { answer, type Place } from './place.ts'

const APP = readFileSync(join(import.meta.dirname, 'app.py'), 'utf8')

export interface Site extends Place {
  gatewayPort: number
}

export class ManagedProject {
  readonly name: string
  readonly database: string
  numbers: number[] = []
  readonly #site: Site
  #last = 0

  constructor(site: Site, name: string) {
    this.#site = site
    this.name = name
    this.database = `${name}-db`
  }

  async setSecret(key: string, input: string): Promise<void> {
    const { code, stderr } = await p2p(['secrets', 'set', `${this.name}/${key}`], { ...this.#site.cli, input })
    assert.equal(code, 0, stderr)
  }

  /** @param app replaces keys of the app. @param environment of the project whose name comes before it in this one's */
  deploy(db: object, { app = {}, environment = '' }: { app?: object; environment?: string } = {}): Promise<string> {
    const { cli } = this.#site
    const web = {
      path: 'web',
      command: `exec ${PYTHON} app.py`,
      hosts: [`${this.name}.example`],
      env: { DATABASE_URL: '{url:db}' },
      ...app,
    }
    const name = environment ? this.name.slice(0, -environment.length - 1) : this.name
    const own = { services: { web: { hosts: web.hosts } } }
    const file = { name, services: { db, web }, ...(environment && { environments: { [environment]: own } }) }
    write(join(cli.cwd, this.name), { 'p2p.yaml': JSON.stringify(file), 'web/app.py': APP })
    const flags = ['--healthy-for', '1s', ...(environment ? ['--environment', environment] : [])]
    return p2pRunner({ ...cli, includesStderr: true })('deploy', join(cli.cwd, this.name), ...flags)
  }

  /** Calls a function of the app through the gateway. */
  async call<T>(name: string, ...args: unknown[]): Promise<T> {
    const headers = { host: `${this.name}.example` }
    const port = this.#site.gatewayPort
    const sent = request({ host: '127.0.0.1', port, path: `/${name}`, method: 'POST', headers, agent: false })
    const [response] = (await once(sent.end(JSON.stringify(args)), 'response')) as [IncomingMessage]
    const body = await text(response)
    assert.equal(response.statusCode, 200, `${this.name}, ${name}: ${body}`)
    return JSON.parse(body) as T
  }

  async write(): Promise<void> {
    this.#last = Math.max(this.#last, ...this.numbers) + 1
    await this.call('write', this.#last)
    this.numbers = [...this.numbers, this.#last]
  }

  /** Checks that the app finds its numbers, and can change its tables and add to them. */
  async check(): Promise<void> {
    // The gateway learns of an instance a moment after a command has ended. After that, nothing may fail.
    await answer(() => this.call('login'))
    if (this.numbers.length > 0) assert.deepEqual(await this.call('read'), this.numbers)
    await this.call('migrate')
    await this.write()
    assert.deepEqual(await this.call('read'), this.numbers)
  }
}
