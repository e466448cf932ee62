import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { stringify } from 'yaml'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from './cluster.ts'
import { send } from './deployments.ts'
import { signIn } from './node-api.ts'
import { freePort, makeHome, p2pRunner } from './node-process.ts'

/** The name of the second project. It is part of every name, variable and log line there. */
export const MARKER = 'zebra'
export const PASSWORD = 'a long and odd passphrase'

const SERVER = `const { NOTE, PORT, FILES } = process.env
require('fs').writeFileSync(FILES + '/' + NOTE, NOTE)
setInterval(() => console.log('tick of ' + NOTE), 500)
require('http').createServer((_, response) => response.end(NOTE)).listen(PORT)`

/** Starts a coordinator, which is a gateway, and a worker. Deploys `shop`, and the marked project, which uses it. */
export async function startTwoProjects(t: TestContext, env: Record<string, string> = {}) {
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, {
    workers: { 'worker-1': {} },
    config: { rate_limit_enabled: false },
    start: { env },
  })
  const admin = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }
  const run = p2pRunner({ cwd, includesStderr: true })
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)
  const ports = { http_port: await freePort(), https_port: await freePort() }
  await send(admin, 'PUT', '/api/gateways/coordinator-1', ports)
  const write = (name: string, keys: object = {}, others: object = {}) => {
    const web = {
      path: 'app',
      command: 'node server.js',
      hosts: [`${name}.localhost`],
      login: 'viewer',
      label: { node: 'worker-1' },
      volumes: [`${name}-files`],
      env: { NOTE: `${name}-note`, FILES: `{volume:${name}-files}`, [name.toUpperCase()]: '1' },
      secrets: { KEY: `${name}-key` },
      'healthy-for': '0s',
      ...keys,
    }
    const light = (host: string) => ({
      services: {
        web: { hosts: [`${host}.${name}.localhost`], secrets: null, uses: null, label: { node: 'coordinator-1' } },
      },
    })
    const environments = { staging: light('staging'), preview: light('{preview}') }
    return writeFolder(join(cwd, name), {
      'app/server.js': SERVER,
      'p2p.yaml': stringify({ name, services: { web, ...others }, environments }),
    })
  }
  for (const name of ['shop', MARKER]) {
    await send(admin, 'PUT', `/api/secrets/${name}%2F${name}-key`, { value: `secret-of-${name}` })
    await send(admin, 'PUT', `/api/previews/${name}`, { hosts: [`*.${name}.localhost`], without_sandbox: true })
    await write(name, name === MARKER ? { uses: { shop: 'shop-web:http' } } : {})
    await run('deploy', name)
  }
  return { cwd, cluster, admin, run, write, ports }
}
