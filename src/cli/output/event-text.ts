import type { ApiTimelineEvent } from '../../api/types.ts'
import { plain, type styler } from '../../client/terminal/style.ts'

const MARKS = { info: ['dim', '·'], warning: ['yellow', '!'], error: ['red', '✗'] } as const
const KIND_WIDTH = 'certificate'.length

/** Formats an event as time, severity, kind and title, with any detail on a second line. */
export function eventText(event: ApiTimelineEvent, style: ReturnType<typeof styler>): string {
  const { time, severity, kind, title, detail } = event
  const [format, mark] = MARKS[severity] ?? MARKS.info
  const when = style('dim', plain(time).slice(0, 19).replace('T', ' '))
  const head = `${when} ${style(format, mark)} ${style('cyan', plain(kind).padEnd(KIND_WIDTH))} `
  const what = severity === 'info' ? plain(title) : style(format, plain(title))
  const why =
    detail === undefined ? '' : `\n${' '.repeat(22)}${style('dim', `${''.padEnd(KIND_WIDTH)} ${plain(detail)}`)}`
  return `${head}${what}${why}\n`
}
