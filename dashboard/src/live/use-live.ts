import { createContext, useContext, useEffect, useSyncExternalStore } from 'react'
import type { ApiLogLine } from '../../../src/api/types.ts'
import type { Session } from '../api/session.ts'
import type { ClusterView } from './cluster-view.ts'
import type { LiveCluster } from './live-cluster.ts'
import type { LogFilter } from './log-filter.ts'

/** Context available to every page. */
export interface LiveState {
  cluster: LiveCluster
  session: Session
  /** Signs out and shows the sign-in page. */
  logout: () => void
}

export const LiveContext = createContext<LiveState | undefined>(undefined)

/** @throws if called outside a session */
export function useLive(): LiveState {
  const live = useContext(LiveContext)
  if (!live) throw new Error('useLive() was called outside a session')
  return live
}

/** Selects part of the cluster view. `select` must return the same object while that part is unchanged. */
export function useCluster<T>(select: (view: ClusterView) => T): T {
  const { cluster } = useLive()
  return useSyncExternalStore(cluster.subscribe, () => select(cluster.view))
}

/** Streams the log lines that match the filter while the calling component is mounted. Oldest first. */
export function useLogLines(filter: LogFilter): { lines: readonly ApiLogLine[]; version: number } {
  const { cluster } = useLive()
  const version = useSyncExternalStore(cluster.subscribe, () => cluster.logs.version)
  useEffect(() => cluster.readLogs(filter), [cluster, filter])
  return { lines: cluster.logs.lines, version }
}
