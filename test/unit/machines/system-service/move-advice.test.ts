import assert from 'node:assert/strict'
import { execSync } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import {
  type InstallPlan,
  planInstall,
  requireVisibleToLaunchd,
} from '../../../../src/machines/client/system-service/install-plan.ts'
import { moveAdvice } from '../../../../src/machines/client/system-service/move-advice.ts'
import { loadConfig } from '../../../../src/config/index.ts'
import { fakeUser } from '../../cli/fake-context.ts'

const skip = process.platform === 'win32'
const text = 'coordinator_mode: true\n'

test('suggests a move that works even if the default target exists', { skip }, (t) => {
  const { folder } = fakeUser(t)
  const file = join(folder, 'my cluster/node.yaml')
  for (const name of ['my cluster', 'p2p']) mkdirSync(join(folder, name))
  writeFileSync(file, text)
  const advice = moveAdvice(file, file, loadConfig({ file }), folder)
  execSync(/\((mv .*?)\)/.exec(advice)?.[1] ?? 'false')
  assert.ok(advice.endsWith(`--config ${folder}/p2p-2/node.yaml`), advice)
  assert.ok(existsSync(join(folder, 'p2p-2/node.yaml')))
})

test('never suggests moving a home directory, or the whole node for an external path', { skip }, (t) => {
  const { folder } = fakeUser(t)
  const inHome = '/home/nobody-here/node.yaml'
  assert.match(moveAdvice(inHome, inHome, loadConfig({ file: inHome, text }), folder), /\(mkdir /)
  const file = '/srv/p2p/node.yaml'
  const config = loadConfig({ file, text: `${text}state_directory: ${folder}/state\n` })
  assert.equal(
    moveAdvice(config.stateDirectory, file, config, folder),
    `Set state_directory: ${folder}/p2p-state in ${file}`,
  )
})

test('gives the private directories of a first start to the service user, unless they hold other files', {
  skip,
}, (t) => {
  const { folder } = fakeUser(t)
  const file = join(folder, 'node.yaml')
  for (const path of ['data/coordinator', 'data/other', 'dist/services'])
    mkdirSync(join(folder, path), { recursive: true, mode: 0o700 })
  writeFileSync(join(folder, 'dist/services/plot'), '')
  const { handOver } = planInstall(loadConfig({ file, text }), file, 'no-such-user')
  assert.deepEqual(
    handOver.map(({ path }) => path.slice(folder.length + 1)),
    ['data/coordinator', 'dist/services/plot', 'dist', 'dist/services'],
  )
})

test('refuses folders that macOS hides from launchd jobs', { skip }, () => {
  const check = (home: string, program = '/opt/p2p/bin/p2p.cjs') => {
    const config = {
      homeDirectory: home,
      stateDirectory: `${home}/data`,
      plotFile: `${home}/plot`,
      servicesDirectory: `${home}/services`,
    }
    const service = { command: [program], configurationFile: `${home}/node.yaml` }
    return () => requireVisibleToLaunchd({ service } as unknown as InstallPlan, config as ReturnType<typeof loadConfig>)
  }
  for (const folder of ['Documents', 'desktop', 'Downloads', 'Library/Mobile Documents']) {
    assert.throws(check(`/Users/ann/${folder}/p2p`), new RegExp(`read /Users/ann/${folder},.* Move the node's files`))
  }
  assert.throws(check('/opt/p2p', '/Users/ann/Desktop/p2p/bin/p2p.cjs'), /Install Node\.js and p2p-core for all users/)
  assert.doesNotThrow(check('/Users/ann/Documents-old/p2p'))
})
