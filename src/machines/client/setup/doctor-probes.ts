import { messageOf } from '../../../base/errors.ts'
import { parseFindings } from '../doctor/finding.ts'
import { CONFIG_FILE, type Machine } from './machine.ts'
import type { MachinePlan } from './plan-machine.ts'
import type { SshConnection } from './ssh.ts'

/** Runs the probes of `p2p doctor` on every machine. @returns a task for each one that has failed or could not run */
export async function tryMachines(
  plans: readonly MachinePlan[],
  connectionOf: (machine: Machine) => SshConnection,
): Promise<string[]> {
  const results = await Promise.all(
    plans.map(async ({ machine, nodeId }) => {
      const tasks = await tryMachine(connectionOf(machine))
      return tasks.map((task) => ({ nodeId, task }))
    }),
  )

  const byTask = Map.groupBy(results.flat(), ({ task }) => task)
  return Array.from(byTask, ([task, some]) => `On ${some.map(({ nodeId }) => nodeId).join(', ')}, ${task}.`)
}

async function tryMachine(connection: SshConnection): Promise<string[]> {
  const notTried = (reason: string): string[] => [
    `sandboxes, overlays and containers were not tried (${reason}). Run "sudo p2p doctor" there`,
  ]

  try {
    const facts = await connection.step('run_probes', {})
    const findings = parseFindings(facts.get('findings') ?? '')
    if (!findings) return notTried('its p2p command has failed, or is of an earlier release')

    return findings
      .filter(({ result }) => result !== 'ok')
      .map(({ detail, remedy }) => (remedy === undefined ? detail : `${detail}. Fix: ${remedy}`))
      .map((task) => task.replaceAll('\n', ' ').replaceAll('--config FILE', `--config ${CONFIG_FILE}`))
  } catch (error) {
    return notTried(messageOf(error))
  }
}
