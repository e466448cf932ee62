import { plain } from '../../../client/terminal/style.ts'
import type { Machine } from '../setup/machine.ts'
import { configMistake } from '../setup/node-settings.ts'

/**
 * Returns the reason why a machine must not be rebooted for a node. Names and private addresses repeat between networks, so the machine has
 * to show the boot ID that the node reports through the cluster.
 * @param ownBootId that of this computer
 */
export function identityProblem(
  machine: Machine,
  { nodeId, bootId }: { nodeId: string; bootId: string | undefined },
  ownBootId: string | undefined,
): string | undefined {
  const { destination, identity, settings, configText, running, isEnabled } = machine
  const byHand = `Run "p2p drain ${nodeId} --keep-data", and reboot it yourself`
  if (!bootId) return `${nodeId} cannot prove which machine it runs on, which needs Linux. ${byHand}`
  if (!identity.includes(bootId) || (settings?.['node_id'] ?? nodeId) !== nodeId)
    return `${destination} is not the machine of ${nodeId}. Name the right one with --ssh ${nodeId}=USER@HOST`
  if (bootId === ownBootId) return `${nodeId} runs on this computer. Run the command on another one`
  if (!running) return `${nodeId} does not run as the systemd service p2p, and may not start at boot. ${byHand}`
  const mistake = configText === undefined ? undefined : configMistake(configText)
  if (mistake !== undefined) return `${nodeId} would not start again. Correct its config file: ${plain(mistake)}`
  return isEnabled ? undefined : `${nodeId} would not start at boot. Run "systemctl enable p2p" on ${destination}`
}
