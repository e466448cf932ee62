import type { DataRisk, DataSafety } from './data-safety.ts'

/** Selects the data of a project, a service or a directory. */
export function dataNamed(all: readonly DataSafety[], name: string): DataSafety[] {
  return all.filter((each) => each.project === name || each.name === name || each.services.includes(name))
}

export function riskLines(all: readonly DataSafety[], causes?: readonly DataRisk['cause'][]): string[] {
  const risks = all.flatMap((each) => each.risks).filter(({ cause }) => causes?.includes(cause) ?? true)
  const byFix = Map.groupBy(risks, ({ fix }) => fix)
  return [...byFix].map(([fix, same]) => `${[...new Set(same.map(({ text }) => text))].join('. ')}. ${fix}`)
}
