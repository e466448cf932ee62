import type { Finding, Problem } from '../contract/problem.ts'
import { stepsOf } from '../contract/problem-parts.ts'
import { remedyOf } from './causes.ts'
import { sentence } from './wording.ts'

type Worded = Pick<Finding, 'cause' | 'detail' | 'reason' | 'evidence' | 'remedy' | 'service' | 'node_id' | 'host'>

/** Returns a finding's parts, and the same text as the paragraphs `detail` and `remedy`. */
export function textsOf(finding: Worded): Required<Pick<Problem, 'detail' | 'remedy' | 'parts'>> {
  const { detail, reason, evidence = [] } = finding
  const remedy = remedyOf(finding)

  const parts = {
    ...(detail !== reason && { symptom: detail }),
    ...(reason !== undefined && { reason: sentence(reason) }),
    evidence: evidence.map(sentence),
    ...stepsOf(remedy),
  }
  return { detail: paragraphOf(finding), remedy, parts }
}

/** Joins what is wrong, the cause and the evidence. */
export function paragraphOf({
  detail,
  reason,
  evidence = [],
}: Pick<Finding, 'detail' | 'reason' | 'evidence'>): string {
  const texts = [...new Set([detail, reason ?? detail, ...evidence])]
  return texts.length === 1 ? detail : texts.map(sentence).join(' ')
}
