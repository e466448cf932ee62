import { useMemo } from 'react'
import { useAlerts } from './use-alerts.ts'
import { type Problem, withAlerts } from './problems.ts'
import { useCluster } from './use-live.ts'

/** Returns the current problems, most severe first. */
export function useProblems(): Problem[] {
  const alerts = useAlerts()
  const groups = useCluster((view) => view.problems)
  return useMemo(() => withAlerts(groups ?? [], alerts), [groups, alerts])
}

/** Whether the list of problems is current. Only the leading coordinator has one. */
export function useIsStatusKnown(): boolean {
  return useCluster(({ problems, connection }) => problems !== undefined && connection !== 'offline')
}
