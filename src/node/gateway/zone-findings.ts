import { nodeList } from '../../base/cluster/peer-paths.ts'
import type { Zone } from '../../gateway/contract/zones.ts'
import type { Finding } from '../../telemetry/contract/problem.ts'

/** Reports at most two problems for a zone, however many names they affect. */
export function zoneFindings({ zone, problems, names }: Zone): Finding[] {
  const common = { cause: 'dns', severity: 'warning', remedy: 'Compare the records: p2p zones' } as const
  const affected = names.filter(({ problem }) => problem !== undefined)
  const findings: Finding[] = []
  if (problems[0] !== undefined) {
    const title = `The DNS zone ${zone} has a problem: p2p zones`
    findings.push({ ...common, id: `zone/${zone}`, title, detail: problems[0], isTransient: true })
  }
  if (affected[0]?.problem !== undefined) {
    const title = `The DNS records of ${nodeList(affected.map(({ name }) => name))} need attention: p2p zones`
    findings.push({ ...common, id: `zone/${zone}/names`, title, detail: affected[0].problem })
  }
  return findings
}
