import type { Problem } from '../../telemetry/contract/problem.ts'

/** Moves each cause above the worst problem that it explains. @param ranked worst first */
export function causesFirst(ranked: readonly Problem[]): Problem[] {
  const byId = new Map(ranked.map((problem) => [problem.id, problem]))
  const remaining = new Set(ranked)

  const takeWithCauses = (problem: Problem | undefined): Problem[] => {
    if (!problem || !remaining.delete(problem)) return []
    return [...takeWithCauses(byId.get(problem.caused_by ?? '')), problem]
  }
  return ranked.flatMap(takeWithCauses)
}
