import type { ServiceSpec } from '../service-spec.ts'
import type { KeptRun } from '../shim/run-record.ts'
import { isSameDeployment } from './spec-changes.ts'

/**
 * Chooses which runs of a service continue. If an update was interrupted, those are the runs of the older version, and the plan repeats the
 * update.
 */
export function sortSurvivors(
  runs: readonly KeptRun[],
  isStopped: boolean,
): { spec: ServiceSpec; current: KeptRun[]; outdated: KeptRun[] } {
  const wanted = isStopped ? [] : runs.filter(({ record }) => !record.isStopping)
  const { spec } = ((wanted[0] ?? runs[0]) as KeptRun).record
  const same = wanted.filter(({ record }) => isSameDeployment(record.spec, spec))
  const current = same
    .filter((run) => same.find(({ record }) => record.slot === run.record.slot) === run)
    .sort((a, b) => a.record.slot - b.record.slot)
  return { spec, current, outdated: runs.filter((run) => !current.includes(run)) }
}
