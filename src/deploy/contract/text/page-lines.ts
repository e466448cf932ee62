import { adviceFor, type PageReport, type PageResult } from '../../../base/services/pages.ts'
import { plain, type TextFormat, type TextStyle } from '../../../base/text/plain.ts'

const LABELS = {
  fails: ['red', 'Not working:'],
  warning: ['yellow', 'warning:'],
  works: ['green', 'Checked:'],
} as const satisfies Record<PageResult['verdict'], readonly [TextFormat, string]>

/** Says what visitors of these services get. A failure and its fix come last, where the user reads first. */
export function pageLines(
  services: readonly { service: string; pages?: PageReport | undefined }[],
  style: TextStyle,
): string {
  const line = (verdict: PageResult['verdict'], text: string): string =>
    `${style(LABELS[verdict][0], LABELS[verdict][1])} ${plain(text)}\n`
  const parts = { works: '', warning: '', fails: '' }
  for (const { service, pages: { results, hints } = { results: [], hints: [] } } of services) {
    for (const { verdict, url, text } of results) parts[verdict] += line(verdict, `${url} ${text}`)
    const failed = results.find(({ verdict }) => verdict === 'fails')
    const fix = failed && adviceFor(failed.text, hints)
    if (failed) parts.fails += `  ${plain(fix ?? `Read its log: p2p logs ${service}`)}\n`
    for (const hint of hints.filter(({ advice }) => advice !== fix))
      parts.warning += `${line('warning', `${service} logged: ${hint.line}`)}  ${plain(hint.advice)}\n`
  }
  return parts.works + parts.warning + parts.fails
}

/** Returns a line for each warning of some rollouts. */
export function warningLines(
  rollouts: readonly ({ warnings?: readonly string[] | undefined } | undefined)[],
  style: TextStyle,
): string {
  const warnings = rollouts.flatMap((rollout) => rollout?.warnings ?? [])
  return warnings.map((text) => `${style(...LABELS.warning)} ${plain(text)}\n`).join('')
}
