/* Clients of PostgreSQL on a test's machines, which can tell whether their connection is redirected. */
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'
import type { TestMachine } from './namespaces.ts'
import { type Cleanup, eventually, makeHome, p2pRunner, startNode } from './node-process.ts'

const PSQL = '/usr/lib/postgresql/15/bin/psql'

export async function runOn({ prefix: [command = '', ...prefix] }: TestMachine, ...args: string[]): Promise<string> {
  return (await promisify(execFile)(command, [...prefix, ...args])).stdout
}

/** Opens one connection with psql, which exits when that connection is lost. */
export function connectOn(t: Cleanup, machine: TestMachine, url: string) {
  const [command = '', ...prefix] = machine.prefix
  const child = spawn(command, [...prefix, PSQL, '-XqAtw', url], { stdio: ['pipe', 'pipe', 'ignore'] })
  t.after(() => child.kill('SIGKILL'))
  child.stdin.on('error', () => {})
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]()

  /** @returns undefined if the connection has ended */
  const ask = async (query: string): Promise<string | undefined> => {
    child.stdin.write(`${query};\n`)
    return (await lines.next()).value as string | undefined
  }
  /** Returns the line of `ss` about the other end, with its address and its process. */
  const acceptedBy = async (): Promise<string> => {
    assert.equal(await ask('SELECT 1'), '1')
    const own = (await runOn(machine, 'ss', '-Htnp')).split('\n').find((line) => line.includes(`pid=${child.pid},`))
    const [, , , local = ''] = own?.split(/\s+/) ?? []
    return runOn(machine, 'ss', '-Htnp', 'dst', local)
  }
  return {
    ask,
    acceptedBy,
    isDirect: async () => /"(postgres|docker-proxy)"/.test(await acceptedBy()),
    close: () => void child.stdin.end(),
  }
}

export function untilConnected(t: Cleanup, machine: TestMachine, url: string, isDirect = true) {
  const attempt = async () => {
    const client = connectOn(t, machine, url)
    if ((await client.ask('SELECT 1')) === '1' && (await client.isDirect()) === isDirect) return client
    return client.close()
  }
  return eventually(attempt, Boolean) as Promise<ReturnType<typeof connectOn>>
}

export async function untilNoRedirect(machine: TestMachine, url: string): Promise<void> {
  await eventually(
    () => runOn(machine, 'nft', 'list', 'map', 'inet', 'p2p', 'redirects'),
    (map) => !new RegExp(`127.0.0.1 . ${new URL(url).port}[^:]*: 1\\d{4}`).test(map),
  )
}

/** Starts a machine with a shim, and deploys the databases with an app. @returns their URLs, and the options that verify their certificate */
export async function startWithApp(
  t: Cleanup,
  machine: TestMachine,
  databases: object,
  { settings = {}, env = {} } = {},
) {
  const home = makeHome(t)
  const config = home.config('one', { port: 8001, coordinator_mode: true, ...settings })
  // Only a node without an IPC channel has a shim.
  const node = startNode(t, config, { prefix: machine.prefix, isAlone: true })
  await eventually(async () => /^Ready/m.test(node.output()), Boolean)
  const run = p2pRunner({ cwd: home.directory, prefix: machine.prefix, env })
  await run('login')

  const names = Object.keys(databases)
  const variables = Object.fromEntries(names.map((name) => [`URL_${name}`, `{url:${name}}`]))
  const services = { ...databases, web: { path: '.', command: 'sleep 3600', env: variables } }
  mkdirSync(join(home.directory, 'shop'))
  writeFileSync(join(home.directory, 'shop/p2p.yaml'), JSON.stringify({ name: 'shop', services }))
  writeFileSync(join(home.directory, 'shop/file.txt'), '')
  await run('deploy', 'shop', '--healthy-for', '1s')

  // The output of a command is masked.
  const print = `{ echo ${names.map((name) => `$URL_${name}`).join(' ')}; cat $NODE_EXTRA_CA_CERTS; } | base64 -w0`
  const [urls = '', ...certificate] = atob((await run('exec', 'shop-web', '--', 'sh', '-c', print)).trim()).split('\n')
  const trusted = join(home.directory, 'trusted.pem')
  writeFileSync(trusted, certificate.join('\n'))
  return { run, urls: urls.split(' '), verified: `?sslmode=verify-full&sslrootcert=${trusted}` }
}
