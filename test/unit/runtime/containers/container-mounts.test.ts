import assert from 'node:assert/strict'
import { mkdirSync, realpathSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { silentLogger as log } from '../../../../src/base/logging/log.ts'
import { systemClock as clock, systemRandom as random } from '../../../../src/platform/index.ts'
import { mountBinds } from '../../../../src/runtime/containers/container-mounts.ts'
import { ContainerEngine } from '../../../../src/runtime/index.ts'
import { parseManifest } from '../../../../src/service/index.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

/** A machine on which the node keeps its backups in `srv/backups`, and another service can write to `uploads`. */
function machine(t: TestContext) {
  const root = realpathSync(temporaryDirectory(t))
  const at = (path: string): string => join(root, path)
  for (const path of ['state', 'srv/backups', 'srv/site', 'uploads']) mkdirSync(at(path), { recursive: true })
  const options = { socketPath: at('engine.sock'), stateDirectory: at('state'), installation: 'test' }
  const engine = new ContainerEngine({ clock, random, log }, options)
  const foreignPaths = () => ({ own: [at('srv/backups')], nearby: [], read: [], write: [at('uploads')] })
  const mount = (source: string, ...grants: string[]) => {
    const permissions = { net: false, childProcess: false, read: [at(source)], write: [] }
    const manifest = parseManifest({ permissions, container: { mounts: { '/m': at(source) } } })
    const granted = { read: grants.map(at), write: [] }
    return mountBinds({ engine, foreignPaths }, { manifest, folder: at('bundle'), permissions, granted })
  }
  return { at, mount }
}

test("a grant for a directory does not include the node's own files in it", async (t) => {
  const { at, mount } = machine(t)
  assert.deepEqual(await mount('srv/site', 'srv'), [`${at('srv/site')}:/m:ro`])
  await assert.rejects(mount('srv', 'srv'), /belongs to the node.*also grant read=.*backups/)
  await assert.rejects(mount('srv/backups', 'srv'), /belongs to the node/)
  assert.deepEqual(await mount('srv', 'srv', 'srv/backups'), [`${at('srv')}:/m:ro`])
  await assert.rejects(mount('state', 'state'), /gives control of this node/)
})

test('a grant may be a link, unless another service could have created it', async (t) => {
  const { at, mount } = machine(t)
  for (const link of ['site', 'uploads/site']) symlinkSync(at('srv/site'), at(link))
  assert.deepEqual(await mount('site', 'site'), [`${at('srv/site')}:/m:ro`])
  await assert.rejects(mount('uploads/site', 'uploads/site'), /no permission/)
})
