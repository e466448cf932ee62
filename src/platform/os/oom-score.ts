import { readFileSync, writeFileSync } from 'node:fs'

/*
 * When Linux runs out of memory, it kills the process with the highest sum of its memory, in thousandths of the total, and its `oom_score_adj`
 * (proc_pid_oom_score_adj(5)). Children inherit that value. Anyone may raise it, but lowering it needs CAP_SYS_RESOURCE.
 */

export const OOM_SCORE_MAX = 1_000
const NODE_SCORE = -500
/** The kernel kills the node before a workload only if the node is larger by half of the memory. */
const WORKLOAD_MARGIN = 500

/** @returns undefined if the process has exited, or the system is not Linux */
export function oomScoreOf(pid: number | 'self'): number | undefined {
  try {
    return Number(readFileSync(`/proc/${pid}/oom_score_adj`, 'utf8'))
  } catch {
    return undefined
  }
}

export function setOomScore(pid: number | 'self', score: number): void {
  try {
    writeFileSync(`/proc/${pid}/oom_score_adj`, String(score), { flag: 'r+' })
  } catch {
    // The process has exited, or this user may not make that change.
  }
}

/** Protects this process and its future children, such as the gateway and etcd, if it may and its service manager has set no score. */
export function protectFromOomKiller(): void {
  if (oomScoreOf('self') === 0) setOomScore('self', NODE_SCORE)
}

/** Returns the score with which services, commands and helpers start. */
export function workloadOomScore(): number {
  return Math.min(OOM_SCORE_MAX, Math.max(0, oomScoreOf('self') ?? 0) + WORKLOAD_MARGIN)
}

/**
 * Wraps a command so that it has {@link workloadOomScore} before it can start a child. The process keeps its ID. On Linux, a missing command
 * then exits with code 127.
 */
export function asWorkload(command: readonly string[]): [string, ...string[]] {
  const script = `{ echo ${workloadOomScore()} >/proc/self/oom_score_adj; } 2>/dev/null; exec "$@"`
  return [...(process.platform === 'linux' ? ['/bin/sh', '-c', script, 'sh'] : []), ...command] as [string, ...string[]]
}
