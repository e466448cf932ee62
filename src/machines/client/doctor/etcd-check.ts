import type { NodeConfig } from '../../../config/index.ts'
import type { StartProbe } from '../../../node/index.ts'
import { type DoctorFinding, ok, problem, skippedFinding, warning } from './finding.ts'

const CHECK = 'etcd'

/** Checks the etcd that this node uses, or would use as one of several coordinators. */
export async function checkEtcd(config: NodeConfig, start: StartProbe): Promise<DoctorFinding[]> {
  const { probeEtcd } = await import('../../../node/index.ts')
  const { use, version, problems, hasQuorum } = await probeEtcd(config, start)
  if (problems.length === 0) {
    if (use === 'unused') return [ok(CHECK, `${version} is installed; needed only for several coordinators`)]
    if (hasQuorum === undefined) return [ok(CHECK, `${version} is installed; it starts with the node`)]
    return [
      ok(
        CHECK,
        `${use === 'external' ? 'the external cluster' : "this node's member"} runs ${version} and has a quorum`,
      ),
    ]
  }
  if (use === 'unused' && config.etcd.path === undefined) {
    return [skippedFinding(CHECK, 'no usable version is installed; needed only for several coordinators')]
  }
  return problems.map((text) => {
    // The last sentence of each problem is its fix.
    const [, detail = text, remedy = 'run "p2p coordinators" for the state of each member'] =
      /^(.+)\. (.+)$/s.exec(text) ?? []
    return (hasQuorum ? warning : problem)(CHECK, detail, remedy)
  })
}
