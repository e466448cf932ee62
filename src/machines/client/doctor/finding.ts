import { tryParseJson } from '../../../base/json/parse-json.ts'

/** Result of one check of `p2p doctor`. */
export interface DoctorFinding {
  check: string
  /** `warning` means that the checked item works but needs attention. `skippedFinding` means that the check could not run; `detail` gives the reason. */
  result: 'ok' | 'warning' | 'problem' | 'skipped'
  detail: string
  /** The suggested fix. Set for every warning and problem. */
  remedy?: string
}

export function ok(check: string, detail: string): DoctorFinding {
  return { check, result: 'ok', detail }
}

export function warning(check: string, detail: string, remedy: string): DoctorFinding {
  return { check, result: 'warning', detail, remedy }
}

export function problem(check: string, detail: string, remedy: string): DoctorFinding {
  return { check, result: 'problem', detail, remedy }
}

export function skippedFinding(check: string, detail: string): DoctorFinding {
  return { check, result: 'skipped', detail }
}

/** Reads the output of `p2p doctor --output json`. @returns undefined if it has no findings */
export function parseFindings(output: string): DoctorFinding[] | undefined {
  const findings = tryParseJson(output)
  return Array.isArray(findings) && findings.length > 0 ? findings : undefined
}
