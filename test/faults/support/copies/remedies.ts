/* A user who knows nothing about the faults, and only does what `p2p db status` advises. */
import assert from 'node:assert/strict'
import { eventually } from '../../../e2e/support/node-process.ts'
import type { Ledger } from './ledger.ts'
import type { Stage } from './play-round.ts'

/** Advice that disappears sooner was about a machine that is starting. */
const PATIENCE_MS = 15_000
const ACTIONS_MAX = 8
const COMMAND = /(?<=\bp2p )[a-z].*?(?=[.,;)](?: |$)|$| (?:and|or|lists) )/
const FREE_SPACE = 'Free up space'
const ACTIONS = new RegExp(`${FREE_SPACE}|${COMMAND.source}`, 'g')

/** Returns once the database tolerates a failure. @param freeSpace ends the shortage of disk space, if there is one */
export async function followRemedies(stage: Stage, ledger: Ledger, freeSpace?: () => Promise<void>): Promise<void> {
  const done = new Set<string>()
  const actionsFor = (status: Awaited<ReturnType<Ledger['status']>>): string[] => {
    // Without a leader there is no status, and only the nodes' own logs report their full disks.
    const remedy = status ? (status.problem?.remedy ?? '') : FREE_SPACE
    return (remedy.match(ACTIONS) ?? []).filter((each) => !done.has(each) && (freeSpace || each !== FREE_SPACE))
  }
  for (;;) {
    let last = { action: '', sinceMs: 0 }
    const status = await eventually(
      () => ledger.status(),
      (found) => {
        const [action = ''] = actionsFor(found)
        if (action !== last.action) last = { action, sinceMs: performance.now() }
        return found?.failures_tolerated === 1 || (action !== '' && performance.now() - last.sinceMs > PATIENCE_MS)
      },
    )
    if (status?.failures_tolerated === 1) return
    assert.ok(done.add(last.action).size <= ACTIONS_MAX, `the advice does not help: ${[...done].join(', ')}`)
    stage.note(`   ${last.action}, as advised: ${JSON.stringify(status?.problem)}`)
    await (last.action === FREE_SPACE ? freeSpace?.() : run(stage, last.action))
  }
}

async function run({ machines, note }: Stage, command: string): Promise<void> {
  const words = command.split(' ')
  let result = await machines.attempt(...words)
  if (result.code !== 0 && result.stderr.includes('--yes')) result = await machines.attempt(...words, '--yes')
  assert.notEqual(result.code, 2, `p2p ${command} is not a valid command: ${result.stderr}`)
  if (result.code !== 0) note(`   it failed: ${result.stderr}`)
}
