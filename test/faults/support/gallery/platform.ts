/* What a team has before its first app: a node with a gateway and a default domain, a git server, and sources of packages and images. */
import { prepareMachine, startEngine, type TestEngine } from '../../../e2e/support/engine.ts'
import { execFile, execFileSync } from 'node:child_process'
import { appendFileSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { type Form, LANGUAGES, type StandIn } from '../../../../scripts/gallery.ts'
import { GO, SANDBOX } from '../../../../scripts/parts.ts'
import { DOCKER_HUB_API } from '../../../../src/builds/registry/registry-client.ts'
import { startCluster } from '../../../e2e/support/cluster.ts'
import { gitClient } from '../../../e2e/support/git-client.ts'
import { startGitea } from '../../../e2e/support/gitea.ts'
import { type Cleanup, makeHome, p2pRunner } from '../../../e2e/support/node-process.ts'
import { startMirror, useMirrorInImage } from '../../../e2e/support/package-mirror.ts'
import { startRegistry } from '../../../e2e/support/registry.ts'
import { loadStandIn, tagsOf } from '../../../e2e/support/stand-ins.ts'

export const DEFAULT_DOMAIN = 'apps.example'
/** The registry has port 443. */
export const GATEWAY_PORT = 8_443

const execute = promisify(execFile)

interface PlatformOptions {
  /** The node has a container engine only for `container`, and the languages only for `program`. */
  form: Form
  /** The folder that the mirror serves. */
  packages: string
  standIns: readonly StandIn[]
}

/** Call it once per process. */
export async function startPlatform(cleanup: Cleanup, { form, packages, standIns }: PlatformOptions) {
  const engine = form === 'container' ? await startEngine('docker') : undefined
  if (!engine) prepareMachine('docker-20')

  const home = makeHome(cleanup)
  const cwd = home.directory
  const downloads = await startMirror(cleanup, packages)
  const forge = await startGitea(cleanup)

  const trusted = '/etc/ssl/test-servers.pem'
  writeFileSync(trusted, readFileSync(forge.certificateFile))
  if (engine) appendFileSync(trusted, await publishImages(cleanup, engine, standIns, join(cwd, 'registry')))

  const languages = engine ? [] : [dirname(process.execPath), GO]
  const PATH = [...languages, '/usr/bin', '/usr/sbin', SANDBOX].join(delimiter)
  const cluster = await startCluster(cleanup, home, {
    workers: {},
    config: { rate_limit_enabled: false, ...(engine && { container_engine: `unix://${engine.socketPath}` }) },
    start: { env: { PATH, SSL_CERT_FILE: trusted, NODE_EXTRA_CA_CERTS: trusted } },
  })

  const run = p2pRunner({ cwd, includesStderr: true, input: forge.token })
  await run('login', '--credential-file', cluster.operatorFile)
  await run('gateways', 'add', 'coordinator-1', '--https-port', String(GATEWAY_PORT))
  await run('hosts', 'default', DEFAULT_DOMAIN)

  const caFile = join(cwd, 'ca.pem')
  writeFileSync(caFile, JSON.parse(readFileSync(cluster.operatorFile, 'utf8')).ca_certificate)
  return { cwd, cluster, run, forge, downloads, caFile, ...(await gitClient(forge, cwd)) }
}

/** Makes this mount namespace that of a machine on which no language is installed. */
export function hideLanguages(): void {
  for (const path of ['python3', 'ruby', 'php', 'go', 'java'].map((program) => `/usr/bin/${program}`))
    if (existsSync(path)) execFileSync('mount', ['--bind', '/dev/null', path])
}

/**
 * Serves stand-ins on loopback under the official images' names, because a push takes no image from the node's engine.
 * @returns the registry's certificate
 */
async function publishImages(
  cleanup: Cleanup,
  engine: TestEngine,
  standIns: readonly StandIn[],
  directory: string,
): Promise<string> {
  mkdirSync(directory)
  const plain = await startRegistry(cleanup, directory)
  for (const name of standIns) {
    const image = await loadStandIn(engine, name)
    if (Object.values(LANGUAGES).some((language) => language.standIns[0] === name))
      useMirrorInImage(cleanup, engine, image)

    for (const tag of tagsOf(name)) {
      engine.docker('tag', image, `${plain}/library/${tag}`)
      await execute('/usr/bin/docker', [`--host=unix://${engine.socketPath}`, 'push', `${plain}/library/${tag}`])
    }
  }

  const tls = { certificate: join(directory, 'cert.pem'), key: join(directory, 'key.pem') }
  const subject = ['-subj', '/CN=registry', '-addext', `subjectAltName=DNS:${DOCKER_HUB_API}`]
  await execute('openssl', ['req', '-x509', '-nodes', ...subject, '-keyout', tls.key, '-out', tls.certificate])
  // It may be a link that leads out of the private /etc.
  rmSync('/etc/hosts', { force: true })
  writeFileSync('/etc/hosts', `127.0.0.1 localhost ${DOCKER_HUB_API}\n`)
  await startRegistry(cleanup, directory, { settings: { http: { addr: '127.0.0.1:443', tls } } })
  return readFileSync(tls.certificate, 'utf8')
}
