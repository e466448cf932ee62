import { CLOSE_PORTS_COMMAND } from '../../../base/services/open-ports.ts'
import type { NodeConfig } from '../../../config/index.ts'
import { findNft, hasPortRule } from '../../../runtime/index.ts'
import { type DoctorFinding, ok, skippedFinding, warning } from './finding.ts'

const CHECK = 'Program ports'
const OPEN = 'a program that listens on all addresses can be reached without passing the gateway'

/** Checks that the machine's firewall closes the ports that a node chooses for its programs. */
export async function checkPortRule(
  platform: NodeJS.Platform,
  { trustsFirewall }: Pick<NodeConfig, 'trustsFirewall'>,
): Promise<DoctorFinding> {
  if (await hasPortRule()) return ok(CHECK, 'closed to other machines by nftables')
  if (trustsFirewall) return skippedFinding(CHECK, 'not checked, because trust_firewall is set')

  const otherwise = 'If another firewall closes them, set trust_firewall: true'
  if (platform !== 'linux')
    return warning(
      CHECK,
      `only Linux can close them, so ${OPEN}`,
      `make each app listen on the address in HOST. ${otherwise}`,
    )

  const install = findNft() === undefined ? 'sudo apt install nftables && ' : ''
  return warning(CHECK, `no rule closes them, so ${OPEN}`, `run: ${install}${CLOSE_PORTS_COMMAND}. ${otherwise}`)
}
