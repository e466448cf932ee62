import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { promisify } from 'node:util'
import { parseDocument } from 'yaml'
import { type AppName, exampleOf, type TemplateName } from '../../../../scripts/gallery.ts'
import { fetchedApp, GITEA, RESTIC, SANDBOX, templatePackages } from '../../../../scripts/parts.ts'
import { startCluster } from '../../../e2e/support/cluster.ts'
import { type Cleanup, eventually, freePort, makeHome, p2p, p2pRunner } from '../../../e2e/support/node-process.ts'
import { timed } from '../scenario.ts'
import { Browser } from './browser.ts'

/** What a user does in an application. */
export interface Visit {
  /** Checks the installed application from within. @param exec runs a command in its service, and returns the output */
  inspect?(exec: (...command: string[]) => Promise<string>): Promise<void>
  /** Further secrets that are set to the password. */
  secrets?: string[]
  /** Completes the application's own installer. */
  install?(browser: Browser, password: string): Promise<unknown>
  /** Signs in, and saves the text. @param directory for files to upload */
  save(browser: Browser, password: string, text: string, directory: string): Promise<unknown>
  /** Signs in, and returns everything that should contain the text. */
  read(browser: Browser, password: string): Promise<string[]>
}

const execute = promisify(execFile)
const LOG_CHARACTERS = 8_000

/** Installs an application of the gallery, saves something, and finds it after an update, a move and a restore into staging. */
export async function liveThrough(cleanup: Cleanup, name: AppName, visit: Visit): Promise<string> {
  const home = makeHome(cleanup)
  const folder = join(home.directory, name)
  await execute('cp', ['-a', existsSync(fetchedApp(name)) ? fetchedApp(name) : exampleOf(name), folder])
  await execute('cp', ['-a', `${exampleOf(name)}/.`, folder])
  return live(cleanup, visit, { home, name })
}

/** The same for a template. @param engine its address. There is only one, so containers do not move */
export async function liveThroughTemplate(
  cleanup: Cleanup,
  name: TemplateName,
  visit: Visit,
  engine?: string,
): Promise<string> {
  const home = makeHome(cleanup)
  await p2pRunner({ cwd: home.directory })('init', '--template', name, '--host', `${name}.example`)
  if (!engine) {
    // The names in npm's cache are too long for a bundle.
    const copy = 'cp package-lock.json "$0" && tar -cf "$0/npm-cache.tar" npm-cache'
    await execute('sh', ['-c', copy, join(home.directory, name)], { cwd: templatePackages(name) })
    const path = join(home.directory, name, 'p2p.yaml')
    const install =
      'install: tar -xf npm-cache.tar --no-same-owner && npm ci --offline --cache npm-cache && rm -r npm-cache npm-cache.tar'
    const offline = (_: string, command?: string) => `build: { ${install}${command ? `, command: ${command}` : ''} }`
    writeFileSync(path, readFileSync(path, 'utf8').replace(/build: (?:true|(.+))/, offline))
  }
  return live(cleanup, visit, { home, name, engine })
}

async function live(
  cleanup: Cleanup,
  visit: Visit,
  { home, name, engine }: { home: ReturnType<typeof makeHome>; name: string; engine?: string | undefined },
): Promise<string> {
  const cwd = home.directory
  const folder = join(cwd, name)
  const file = parseDocument(readFileSync(join(folder, 'p2p.yaml'), 'utf8'))
  const project = file.get('name') as string
  const PATH = [RESTIC.oldest, process.env['PATH'], SANDBOX, GITEA].join(delimiter)
  const cluster = await startCluster(cleanup, home, {
    coordinatorId: 'c1',
    workers: engine ? {} : { w1: {} },
    config: { rate_limit_enabled: false, ...(engine && { container_engine: engine }) },
    start: { env: { PATH } },
  })
  const run = p2pRunner({ cwd, includesStderr: true, env: engine ? { DOCKER_HOST: engine } : {} })
  const port = await freePort()
  const password = randomUUID()
  const text = `saved-${randomUUID()}`
  const caFile = join(cwd, 'ca.pem')
  const browserFor = (host: string) => new Browser(host, { port, caFile, cookieFile: join(cwd, randomUUID()) })
  const site = `${project}.example`
  const staging = `staging.${project}.example`
  const deploy = (...flags: string[]) => run('deploy', name, '--healthy-for', '1s', '--deadline', '5m', ...flags)
  /** The gateway learns of hosts and instances a moment after a command has ended. */
  const reach = (host: string) =>
    eventually(
      () =>
        browserFor(host)
          .open('/', '--no-fail-with-body', '--output', '/dev/null', '--write-out', '%{http_code}')
          .catch(String),
      (status) => /^(200|401|404)$/.test(status),
    )
  const find = (host: string) =>
    eventually(
      () => visit.read(browserFor(host), password).catch((error: unknown) => [String(error)]),
      (pages) => pages.every((page) => page.includes(text)),
    )
  const nodeOf = async (): Promise<string> =>
    JSON.parse(await p2pRunner({ cwd })('volumes', '-o', 'json')).directories.find(
      (each: { project?: string; state: string }) => each.project === project && each.state === 'in-use',
    ).node_id
  const setKey = (path: string[], value: string): void => {
    file.setIn(['services', 'web', ...path], value)
    writeFileSync(join(folder, 'p2p.yaml'), String(file))
  }
  const durations: string[] = []
  const step = async (title: string, work: Promise<unknown>) => durations.push(`${title} ${await timed(work)}`)
  try {
    await run('login', '--credential-file', cluster.operatorFile)
    writeFileSync(caFile, JSON.parse(readFileSync(cluster.operatorFile, 'utf8')).ca_certificate)
    await run('gateways', 'add', 'c1', '--http-port', String(await freePort()), '--https-port', String(port))
    for (const each of [project, `${project}-staging`])
      for (const secret of ['password', 'ADMIN_PASSWORD', ...(visit.secrets ?? [])])
        assert.equal((await p2p(['secrets', 'set', `${each}/${secret}`], { cwd, input: password })).code, 0)
    await step(
      'first deploy',
      deploy().then((output) => assert.doesNotMatch(output, /Warning: /)),
    )
    if (file.hasIn(['services', 'web', 'login'])) {
      assert.match(await run('hosts'), /login: operator/)
      setKey(['login'], 'none')
      await deploy()
    }
    await reach(site)
    await visit.install?.(browserFor(site), password)
    await visit.inspect?.((...command) => run('exec', `${project}-web`, '--', ...command))
    await visit.save(browserFor(site), password, text, cwd)
    await find(site)

    if (engine || file.hasIn(['services', 'web', 'build'])) setKey(['env', 'UPDATED'], 'yes')
    else writeFileSync(join(folder, file.getIn(['services', 'web', 'path']) as string, 'update.txt'), '')
    await step(
      'update',
      deploy().then((output) => assert.doesNotMatch(output, /Nothing to change|home folder/)),
    )
    await find(site)

    if (!engine) {
      const other = (await nodeOf()) === 'c1' ? 'w1' : 'c1'
      await step('move', run('move', project, other))
      assert.equal(await nodeOf(), other)
      await find(site)
    }

    await run('backups', 'set', project, '--to', 'node:c1', '--no-continuous', '--no-live', '--verify', 'start')
    await step('backup', run('backups', 'run', project))
    await deploy('--environment', 'staging')
    await step('restore', run('backups', 'restore', project, '--into', `${project}-staging`, '--yes'))
    // Staging must not depend on anything of production.
    await run('stop', project)
    await find(staging)
    return durations.join(', ')
  } catch (error) {
    for (const [nodeId, node] of Object.entries(cluster.nodes))
      console.log(`# ${nodeId}\n${node.output().slice(-LOG_CHARACTERS)}`)
    throw error
  }
}
