import { plain } from '../../client/terminal/style.ts'
import { labelledParts, partsOf } from '../../telemetry/contract/problem-parts.ts'

const LABEL_WIDTH = 'What to do'.length + 2

type Described = Parameters<typeof partsOf>[0]

/** Returns the rows that follow a problem's title: what is wrong, and then each part beside its label. */
export function problemRows(problem: Described): [label: string, text: string][] {
  const parts = partsOf(problem)
  const labelled = labelledParts(parts).flatMap(({ label, lines }) =>
    lines.map((line, index): [string, string] => [index === 0 ? label : '', plain(line)]),
  )
  return parts.symptom ? [['Problem', plain(parts.symptom)], ...labelled] : labelled
}

export function problemLines(problem: Described): string[] {
  return problemRows(problem).map(([label, text]) => label.padEnd(LABEL_WIDTH) + text)
}
