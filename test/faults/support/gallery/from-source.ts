import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { get, type IncomingMessage } from 'node:http'
import { delimiter, dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import type { AppName } from '../../../../scripts/gallery.ts'
import { fetchedApp, GO, SANDBOX, UV } from '../../../../scripts/parts.ts'
import { childEnvironment } from '../../../../src/runtime/processes/child-environment.ts'
import { startCluster } from '../../../e2e/support/cluster.ts'
import { type Cleanup, eventually, freePort, makeHome, p2pRunner } from '../../../e2e/support/node-process.ts'
import { commitFolder, runGit } from '../../../support/git-repository.ts'

/** Debian's programs come before any others that the developer has. */
const PATH = [dirname(process.execPath), '/usr/bin', process.env['PATH'], SANDBOX, GO, UV].join(delimiter)
const LOG_CHARACTERS = 8_000
const execute = promisify(execFile)

/** Runs a shell script with what a build would find on this machine. */
export function runScript(cwd: string, script: string, env: object = {}): Promise<unknown> {
  return execute('sh', ['-ec', script], { cwd, env: { ...childEnvironment(process.env), PATH, ...env } })
}

/** @returns the status and the body */
export async function answerOf(port: number, host: string, path: string): Promise<string> {
  const request = get({ host: '127.0.0.1', port, path, agent: false, headers: { host } })
  const [response] = (await once(request, 'response')) as [IncomingMessage]
  return `${response.statusCode} ${await text(response)}`
}

/** Starts a gateway, and a worker that builds. */
export async function startBuilder(cleanup: Cleanup) {
  const home = makeHome(cleanup)
  const cwd = home.directory
  const cluster = await startCluster(cleanup, home, {
    coordinatorId: 'c1',
    workers: { builder: {} },
    config: { rate_limit_enabled: false },
    start: { env: { PATH }, cwd },
  })
  const run = p2pRunner({ cwd, includesStderr: true })
  const port = await freePort()
  await run('login', '--credential-file', cluster.operatorFile)
  await run('gateways', 'add', 'c1', '--http-port', String(port), '--https-port', String(await freePort()))
  return {
    cwd,
    port,
    /** Deploys a fresh clone of a folder, with the file that `p2p init` writes and a host. @returns what the deploy has printed */
    async deploy(folder: string, host: string): Promise<string> {
      const clone = `${folder}-clone`
      commitFolder(folder)
      runGit(cwd, 'clone', folder, clone)
      const runInClone = p2pRunner({ cwd: clone, env: { XDG_CONFIG_HOME: join(cwd, 'xdg') }, includesStderr: true })
      await runInClone('init', '--from', '.')
      const file = join(clone, 'p2p.yaml')
      writeFileSync(file, readFileSync(file, 'utf8').replace(/# hosts: .*/, `hosts: [${host}]`))
      const output = await runInClone('deploy', '--healthy-for', '0s').catch((error: unknown) => {
        for (const node of Object.values(cluster.nodes)) console.log(node.output().slice(-LOG_CHARACTERS))
        throw error
      })
      assert.match(output, /Building \S+ on builder/)
      return output
    },
    /** Moves the services to the other node, and removes all that the builder had. */
    async removeBuilder(): Promise<void> {
      await run('drain', 'builder')
      await cluster.nodes['builder']?.stop()
      // Go makes its directories read-only.
      await execute('chmod', ['-R', 'u+w', join(cwd, 'data/builder')])
      rmSync(join(cwd, 'data/builder'), { recursive: true })
    },
  }
}

interface ByHand {
  build: string
  /** Listens on `$PORT`. */
  start: string
  page: string
  /** Matches what differs between two builds or two requests. */
  varies?: RegExp
}

/** Checks that a generated project's page, and the files that it links to, are the same when it is deployed as when it is started by hand. */
export async function compareWithByHand(cleanup: Cleanup, name: AppName, byHand: ByHand): Promise<string> {
  const cluster = await startBuilder(cleanup)
  const folder = join(cluster.cwd, 'app')
  const host = 'web.example'
  const port = await freePort()
  await execute('cp', ['-a', join(fetchedApp(name), 'app'), folder])
  await cluster.deploy(folder, host)
  await cluster.removeBuilder()

  await runScript(folder, byHand.build)
  const env = { ...childEnvironment(process.env), PATH, PORT: String(port) }
  const server = spawn('sh', ['-c', byHand.start], { cwd: folder, env, detached: true, stdio: 'ignore' })
  cleanup.after(() => process.kill(-(server.pid as number), 'SIGKILL'))
  const pageAt = (at: number): Promise<string> =>
    eventually(
      () => answerOf(at, host, byHand.page).catch(String),
      (answer) => answer.startsWith('200 '),
    )
  const [page] = await Promise.all([pageAt(port), pageAt(cluster.port)])
  const files = [...page.matchAll(/(?:href|src)="(\/[^/"][^"]*\.[^"]+)"/g)].map(([, path = '']) => path)
  const paths = [...new Set([byHand.page, ...files])]
  for (const path of paths) {
    const answers = await Promise.all([cluster.port, port].map((at) => answerOf(at, host, path)))
    const [deployed = '', expected] = answers.map((answer) => answer.replaceAll(byHand.varies ?? /^/g, ''))
    assert.match(deployed, /^200 /, path)
    assert.equal(deployed, expected, path)
  }
  return `${paths.length} equal responses`
}
