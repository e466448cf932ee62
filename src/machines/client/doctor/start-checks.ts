import { isoTime } from '../../../base/time.ts'
import type { NodeConfig } from '../../../config/index.ts'
import type { StartFailure, StartProbe } from '../../../node/index.ts'
import { type DoctorFinding, ok, problem, skippedFinding, warning } from './finding.ts'

const STEPS: Readonly<Record<StartFailure['step'], readonly [check: string, remedy: string]>> = {
  plot: ['Plot contents', "restore the key file from a backup, and make it readable only by the node's user"],
  lock: ['Vault lock', "make the node's user the owner of the lock file, or delete it while no node is running"],
  vault: ['Vault contents', 'see the error above; "p2p storage --help" lists the vault tools'],
  'join-token': ['Join token', 'set P2P_JOIN_TOKEN to the complete output of "p2p token create"'],
  acme: ['ACME', 'correct acme.ca_file'],
}

/** Reports the vault and environment problems that the node would hit at startup. */
export function checkStart(config: NodeConfig, probe: StartProbe, nowMs: number): DoctorFinding[] {
  const findings = probe.failures.map(({ step, message, code }) => {
    const [check, remedy] = STEPS[step]
    if (code === 'P2P_STORAGE_PERMISSIONS')
      return problem(check, message, "see the error above, or run doctor as the node's user")
    return problem(check, code === undefined ? message : `${message} (${code})`, remedy)
  })
  if (probe.vault === 'intact') findings.push(ok('Vault contents', 'unlocked; all records are intact'))
  if (probe.vault === 'needs-password') {
    const detail = 'not verified: the vault needs a password, and the node does not start without it'
    findings.push(warning('Vault contents', detail, 'set P2P_PASSWORD, or start the node with --manual-password'))
  }
  return probe.vault === 'intact' ? [...findings, checkCertificate(config, probe, nowMs)] : findings
}

function checkCertificate(config: NodeConfig, probe: StartProbe, nowMs: number): DoctorFinding {
  const { nodeId } = config
  const { certificate, root, role = config.role } = probe
  const check = 'Certificate'
  if (!certificate) return skippedFinding(check, 'none yet: the node gets one when it starts')
  const clock = `this machine's clock reads ${isoTime(nowMs)}`
  const setClock = 'correct the clock and enable NTP'
  // A coordinator reissues its own certificate, so only an invalid root certificate can prevent the coordinator from starting.
  const validFromMs = (role === 'worker' ? certificate : (root ?? certificate)).notBeforeMs
  if (nowMs < validFromMs) return problem(check, `not valid before ${isoTime(validFromMs)}, and ${clock}`, setClock)
  if (root && nowMs > root.notAfterMs)
    return problem(
      check,
      `the cluster's root certificate expired at ${isoTime(root.notAfterMs)}, and ${clock}`,
      setClock,
    )
  const until = isoTime(certificate.notAfterMs)
  if (role === 'coordinator') return ok(check, `valid until ${until}; renewed automatically`)
  const rejoin = 'start the node with a new token from "p2p token create" in P2P_JOIN_TOKEN'
  const { identity } = certificate
  if (identity?.nodeId !== nodeId || identity.role !== role) {
    const detail = `issued to ${identity?.role} ${identity?.nodeId}, not to ${role} ${nodeId}: the node has to join again`
    return warning(check, detail, `restore the previous node_id, or ${rejoin}`)
  }
  if (nowMs <= certificate.notAfterMs) return ok(check, `valid until ${until}`)
  const detail = `expired at ${until}, and ${clock}: the node waits until a coordinator renews it`
  return problem(check, detail, `check the clock and the coordinator; if renewal is refused, ${rejoin}`)
}
