import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { request } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { gatewayAuthority } from '../../../src/node/gateway/gateway-control.ts'
import { CertificateAuthority } from '../../../src/pki/coordinator/index.ts'
import { systemClock as clock, systemRandom as random } from '../../../src/platform/index.ts'
import { MemoryStore } from '../../support/memory-store.ts'
import { type Cleanup, eventually, freePort } from './node-process.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

/** Let's Encrypt's small ACME server for tests (Debian package `pebble`), on this machine's loopback address. */
export interface Pebble {
  /** URL of its directory. */
  directory: string
  /** Root certificate of its HTTPS endpoint, in PEM format. */
  ca: string
  /** Its HTTPS certificate and key, for use by a proxy in front of it. */
  tls: { cert: string; key: string }
  /** Returns the root of the certificates that it issues, in PEM format. */
  issuerRoot(): Promise<string>
}

/**
 * @param options.httpPort the port for HTTP challenges; all names resolve to 127.0.0.1
 * @param options.dnsServer the name server that it asks instead
 * @param options.name its hostname for test machines, for which it listens on all addresses of the test's own network
 */
export async function startPebble(
  t: Cleanup,
  {
    httpPort,
    refused,
    name = 'localhost',
    dnsServer,
  }: { httpPort: number; refused: readonly string[]; name?: string; dnsServer?: string },
): Promise<Pebble> {
  const folder = temporaryDirectory(t, 'p2p-pebble-')
  const ca = new CertificateAuthority({ store: new MemoryStore(), clock, random, log: silentLogger })
  await ca.start(new AbortController().signal)
  const { certificateChainPem, keyPem, trustPem } = await gatewayAuthority(ca).certify({ name })
  writeFileSync(join(folder, 'cert.pem'), certificateChainPem)
  writeFileSync(join(folder, 'key.pem'), keyPem)
  const [port, managementPort, dnsPort, dnsManagementPort] = await Promise.all(
    Array.from({ length: 4 }, () => freePort()),
  )
  const config = {
    listenAddress: `${name === 'localhost' ? '127.0.0.1' : '0.0.0.0'}:${port}`,
    managementListenAddress: `127.0.0.1:${managementPort}`,
    certificate: join(folder, 'cert.pem'),
    privateKey: join(folder, 'key.pem'),
    httpPort,
    tlsPort: httpPort,
    domainBlocklist: refused,
  }
  writeFileSync(join(folder, 'config.json'), JSON.stringify({ pebble: config }))
  const dns = ['-dns01', `127.0.0.1:${dnsPort}`, '-management', `127.0.0.1:${dnsManagementPort}`, '-defaultIPv6', '']
  const unused = ['-http01', '', '-https01', '', '-tlsalpn01', '']
  if (dnsServer === undefined) start(t, 'pebble-challtestsrv', [...dns, ...unused])
  start(t, 'pebble', ['-config', join(folder, 'config.json'), '-dnsserver', dnsServer ?? `127.0.0.1:${dnsPort}`])
  const directory = `https://${name}:${port}/dir`
  const get = (at: number | undefined, path: string) => bodyOf(`https://127.0.0.1:${at}${path}`, name, trustPem)
  await eventually(
    () => get(port, '/dir'),
    (body) => body !== undefined,
  )
  return {
    directory,
    ca: trustPem,
    tls: { cert: certificateChainPem, key: keyPem },
    issuerRoot: async () => (await get(managementPort, '/roots/0')) ?? '',
  }
}

function start(t: Cleanup, program: string, args: readonly string[]): void {
  // Validate without delay, reject 20 % of nonces, and always reuse valid authorizations.
  const env = { ...process.env, PEBBLE_VA_NOSLEEP: '1', PEBBLE_WFE_NONCEREJECT: '20', PEBBLE_AUTHZREUSE: '100' }
  const child: ChildProcess = spawn(program, args, { env, stdio: 'ignore' })
  t.after(async () => {
    if (child.exitCode !== null) return
    child.kill('SIGKILL')
    await once(child, 'exit')
  })
}

function bodyOf(url: string, servername: string, ca: string): Promise<string | undefined> {
  return new Promise((resolve) => {
    request(url, { ca, servername, agent: false }, (answer) => {
      text(answer).then(
        (body) => resolve(answer.statusCode === 200 ? body : undefined),
        () => resolve(undefined),
      )
    })
      .once('error', () => resolve(undefined))
      .end()
  })
}
