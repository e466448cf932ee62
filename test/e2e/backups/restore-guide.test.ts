import assert from 'node:assert/strict'
import { readFileSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { freePort, makeHome, type NodeProcess, p2p, startNode } from '../support/node-process.ts'

const PAGE = readFileSync(join(import.meta.dirname, '../../../docs/reference/coordinator-backups.md'), 'utf8')
const START = 'p2p --config config/coordinator.yaml'

/** Returns the commands under a heading of the guide, verbatim. */
function commandsOf(heading: string): string[] {
  const block = new RegExp(`^## ${heading}$[^]*?^\`\`\`$\\n([^]*?)^\`\`\`$`, 'm').exec(PAGE)?.[1]
  assert.ok(block, `the page has commands under "${heading}"`)
  return block.trim().split('\n')
}

test('the commands in the recovery guide restore a cluster after losing the disk, the key file or both', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const config = home.config('coordinator', {
    coordinator_mode: true,
    port: await freePort(),
    bind_address: '127.0.0.1',
    plot_file: 'dist/services/plot',
  })
  const state = join(cwd, 'data/coordinator')
  const plot = join(cwd, 'dist/services/plot')
  let node: NodeProcess = startNode(t, config, { cwd })
  const { recoveryKey } = await node.event('vault-created')
  await node.ready()

  /** Runs the documented commands and returns their output. The last command starts the coordinator. */
  const follow = async (heading: string): Promise<string> => {
    const env: Record<string, string> = {}
    let seen = ''
    for (const line of commandsOf(heading)) {
      const typed = line.replace('/media/usb', cwd).replace('P2PR-…', recoveryKey)
      const [, name, value] = /^(?:export|unset) (\w+)=?(.*)$/.exec(typed) ?? []
      if (name !== undefined) env[name] = value ?? ''
      else if (typed === START) {
        node = startNode(t, config, { cwd, env })
        await node.ready()
      } else {
        const { code, stdout, stderr } = await p2p(typed.split(' ').slice(1), { cwd, env })
        assert.equal(code, 0, `${typed}: ${stderr}`)
        seen += stdout + stderr
      }
    }
    return seen
  }
  const users = async (): Promise<string> => (await p2p(['users', 'list'], { cwd })).stdout

  assert.equal((await p2p(['users', 'add', 'ada'], { cwd })).code, 0)
  await follow('Make a backup')
  await node.stop()

  rmSync(state, { recursive: true })
  await follow('The disk is lost')
  assert.match(await follow('Confirm the state'), /REGAINS ACCESS[^]*ada +viewer[^]*Recovery confirmed/)
  assert.match(await users(), /ada/)
  await node.stop()

  renameSync(plot, `${plot}.lost`)
  await follow('The key file is lost')
  assert.match(await users(), /ada/)
  await node.stop()

  rmSync(state, { recursive: true })
  rmSync(plot)
  await follow('Disk and key file are lost')
  await follow('Confirm the state')
  assert.match(await users(), /ada/)
})
