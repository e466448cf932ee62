/* Runs a project's containers under `p2p dev`. */
import { NO_ENGINE, startEngine } from '../support/engine.ts'
import assert from 'node:assert/strict'
import { copyFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { ENGINES } from '../../../scripts/parts.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startDev, visit } from '../support/dev-process.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, freePort } from '../support/node-process.ts'

const DOCKERFILE = `FROM scratch
COPY busybox /bin/busybox
COPY page.html /www/index.html
EXPOSE 80
CMD ["/bin/busybox", "httpd", "-f", "-h", "/www"]`

test('a folder that runs only as an image is built again on save, and its container ends with p2p dev', {
  skip: NO_ENGINE || isLeftOut('container engines') || isLeftOut('current Docker'),
}, async (t) => {
  const engine = await startEngine()
  t.after(() => engine.stop())
  const cwd = temporaryDirectory(t, 'p2p-develop-')
  await writeFolder(cwd, {
    'p2p.yaml':
      'name: site\nservices:\n  web: { path: web, build: true, hosts: [site.example], stopSignal: SIGINT, stopTimeoutMs: 100 }',
    'web/Dockerfile': DOCKERFILE,
    'web/page.html': 'first',
  })
  copyFileSync(join(ENGINES, 'bin/busybox'), join(cwd, 'web/busybox'))

  const socket = `unix://${engine.socketPath}`
  const env = { XDG_CONFIG_HOME: join(cwd, 'xdg'), P2P_CONTAINER_ENGINE: socket, DOCKER_HOST: socket }
  const port = await freePort()
  const dev = startDev(t, ['--port', String(await freePort()), '--site-port', String(port)], env, cwd)
  assert.match(await dev.said(/site is \w+/), /ready/)
  assert.equal(await visit(`http://localhost:${port}/`), '200 first')

  writeFileSync(join(cwd, 'web/page.html'), 'second')
  assert.match(await dev.said(/site is \w+/), /ready/)
  assert.equal(await visit(`http://localhost:${port}/`), '200 second')

  await dev.stop('SIGKILL')
  await eventually(
    async () => engine.docker('ps', '--quiet').trim(),
    (running) => running === '',
  )
})
