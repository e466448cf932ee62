import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { request } from 'node:https'
import { join } from 'node:path'
import { silentLogger } from '../../../src/base/log.ts'
import { gatewayAuthority } from '../../../src/node/gateway/gateway-control.ts'
import { createCertificateAuthority } from '../../../src/pki/coordinator/index.ts'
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
}

/** @param options.httpPort the port for HTTP challenges; all names resolve to 127.0.0.1 */
export async function startPebble(
  t: Cleanup,
  { httpPort, refused }: { httpPort: number; refused: readonly string[] },
): Promise<Pebble> {
  const folder = temporaryDirectory(t, 'p2p-pebble-')
  const ca = createCertificateAuthority({ store: new MemoryStore(), clock, random, log: silentLogger })
  await ca.start(new AbortController().signal)
  const { certificateChainPem, keyPem, trustPem } = await gatewayAuthority(ca).certify({ name: 'localhost' })
  writeFileSync(join(folder, 'cert.pem'), certificateChainPem)
  writeFileSync(join(folder, 'key.pem'), keyPem)
  const [port, managementPort, dnsPort, dnsManagementPort] = await Promise.all(
    Array.from({ length: 4 }, () => freePort()),
  )
  const config = {
    listenAddress: `127.0.0.1:${port}`,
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
  start(t, 'pebble-challtestsrv', [...dns, ...unused])
  start(t, 'pebble', ['-config', join(folder, 'config.json'), '-dnsserver', `127.0.0.1:${dnsPort}`])
  const directory = `https://localhost:${port}/dir`
  await eventually(
    () => isThere(directory, trustPem),
    (there) => there,
  )
  return { directory, ca: trustPem, tls: { cert: certificateChainPem, key: keyPem } }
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

function isThere(url: string, ca: string): Promise<boolean> {
  return new Promise((resolve) => {
    request(url, { ca, agent: false }, (answer) => {
      answer.resume()
      resolve(answer.statusCode === 200)
    })
      .once('error', () => resolve(false))
      .end()
  })
}
