import assert from 'node:assert/strict'
import { once } from 'node:events'
import { chmodSync, chownSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import type { CliContext } from '../../../src/client/context.ts'
import { checkCompose, checkEngine } from '../../../src/machines/client/doctor/engine-check.ts'
import { socketAccessFix } from '../../../src/runtime/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const NOT_LINUX = process.platform !== 'linux' && 'containers need Linux'
const NOBODY = 65_534

/** Starts a stub of Docker in a directory that also stands for the node's state directory. */
async function startDocker(t: TestContext, Version: string, DockerRootDir = '/var/lib/docker') {
  const directory = temporaryDirectory(t)
  const socketPath = join(directory, 'engine.sock')
  const server = createServer((_, response) =>
    response.end(JSON.stringify({ Version, ApiVersion: '1.45', DockerRootDir })),
  )
  t.after(() => server.close())
  await once(server.listen(socketPath), 'listening')
  const complaints = async (hasRule = false): Promise<string> =>
    (await checkEngine(socketPath, directory, async () => hasRule))
      .filter(({ result }) => result !== 'ok')
      .map(({ result, detail }) => `${result}: ${detail}`)
      .join('\n')
  return { directory, socketPath, complaints }
}

test('reports the Docker snap, and a Docker that exposes loopback ports', { skip: NOT_LINUX }, async (t) => {
  const about = async (version: string, directory?: string) => (await startDocker(t, version, directory)).complaints()
  assert.equal(await about('28.0.0'), '')
  assert.match(await about('27.5.1'), /^warning: .*127\.0\.0\.1$/)
  assert.equal(await (await startDocker(t, '27.5.1')).complaints(true), '', 'the firewall closes those ports')
  assert.match(await about('28.1.1', '/var/snap/docker/common/var-lib-docker'), /^problem: the Docker snap/)
})

test("asks as the node's user whether the socket is usable", {
  skip: NOT_LINUX || process.getuid?.() !== 0,
}, async (t) => {
  const { directory, socketPath, complaints } = await startDocker(t, '28.0.0')
  chownSync(directory, NOBODY, NOBODY)
  chmodSync(socketPath, 0o660)
  assert.match(await complaints(), /^problem: the node's user \(65534\) may not use/)
  chownSync(socketPath, 0, NOBODY)
  assert.equal(await complaints(), '')
  assert.match(socketAccessFix('/run/podman/podman.sock'), /Move the socket/)
})

test('warns about podman-compose, but not about a machine without Compose', { skip: NOT_LINUX }, async (t) => {
  const PATH = temporaryDirectory(t)
  const cli = { environment: { PATH }, workingDirectory: PATH } as unknown as CliContext
  assert.deepEqual(await checkCompose(cli), [])
  writeFileSync(join(PATH, 'podman'), '#!/bin/sh\necho podman-compose version 1.3.0\n', { mode: 0o755 })
  assert.match((await checkCompose(cli))[0]?.detail ?? '', /"podman compose" runs podman-compose/)
})
