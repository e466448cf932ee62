import { type CSSProperties, type MouseEvent, type ReactNode, useContext, createContext } from 'react'
import { dateTime } from '../format.ts'
import type { Tone } from '../tone.ts'

/** The time range shared by a stack of graph rows, in Unix milliseconds. */
export interface Axis {
  fromMs: number
  toMs: number
}

const AxisContext = createContext<Axis>({ fromMs: 0, toMs: 1 })

/** Returns the position of a time on the axis as a CSS percentage, clamped to the edges. */
function share({ fromMs, toMs }: Axis, timeMs: number): string {
  return `${(Math.min(1, Math.max(0, (timeMs - fromMs) / (toMs - fromMs))) * 100).toFixed(2)}%`
}

const MINUTE_MS = 60_000
const DAY_MS = 1_440 * MINUTE_MS
const STEPS_MIN = [1, 5, 15, 60, 180, 360, 1_440, 2_880, 10_080]
const TICKS_MAX = 5

/** Formats the label of an axis tick, such as `16 Dec` or `03:00`. */
function textOf(timeMs: number, isDay: boolean): string {
  const day = new Date(timeMs).toLocaleDateString('en-GB', { day: 'numeric', month: 'short' })
  return isDay ? day : dateTime(timeMs).slice(11, 16)
}

/** Returns axis ticks at round local times, none too close to either end. The last tick is `now`. */
export function ticksOf(axis: Axis): { atMs: number; text: string }[] {
  const { fromMs, toMs } = axis
  const rangeMs = toMs - fromMs
  const stepMs = (STEPS_MIN.find((step) => rangeMs / (step * MINUTE_MS) <= TICKS_MAX) ?? 10_080) * MINUTE_MS
  const zoneMs = (timeMs: number): number => new Date(timeMs).getTimezoneOffset() * MINUTE_MS
  const lastZoneMs = zoneMs(toMs)
  const ticks: { atMs: number; text: string }[] = []
  for (let whole = Math.ceil((fromMs - lastZoneMs) / stepMs) * stepMs; whole < toMs - lastZoneMs; whole += stepMs) {
    // Use the time zone offset that applied at this tick, because daylight saving time may start or end within the range.
    const positionStyle = whole + zoneMs(whole + lastZoneMs)
    if (positionStyle > fromMs + rangeMs * 0.18 && positionStyle < toMs - rangeMs * 0.14)
      ticks.push({ atMs: positionStyle, text: textOf(positionStyle, stepMs >= DAY_MS) })
  }
  return [{ atMs: fromMs, text: textOf(fromMs, rangeMs > DAY_MS) }, ...ticks, { atMs: toMs, text: 'now' }]
}

/**
 * A stack of graph rows ("lanes") on a shared time axis. It makes correlations easy to see, such as errors that began right after a
 * deployment.
 */
export function Lanes(props: { label: string; head: ReactNode; axis: Axis; className?: string; children: ReactNode }) {
  const { label, head, axis, className = '', children } = props
  return (
    <section className="section" aria-label={label}>
      <div className={`lanes ${className}`}>
        <div className="axis">
          <div>{head}</div>
          <div className="lane-time" aria-hidden>
            {ticksOf(axis).map(({ atMs, text }) => (
              <span key={atMs} style={spanStyle(share(axis, atMs))}>
                {text}
              </span>
            ))}
          </div>
          <span />
        </div>
        <AxisContext value={axis}>{children}</AxisContext>
      </div>
    </section>
  )
}

function spanStyle(from: string, to?: string): CSSProperties {
  return { '--at': from, ...(to !== undefined && { '--to': to }) } as CSSProperties
}

/** One graph row, with a name, a timeline and a current status. Selecting a time opens the logs at that time. */
export function Lane(props: {
  name: ReactNode
  end?: ReactNode
  className?: string
  /** Accessible label that describes what selecting a time does. */
  chooses?: string
  /** Time that is selected when the keyboard is used, in Unix milliseconds. */
  defaultMs?: number
  onChoose?: (timeMs: number) => void
  children?: ReactNode
}) {
  const axis = useContext(AxisContext)
  const { onChoose, defaultMs = axis.toMs } = props
  const choose = (event: MouseEvent<HTMLButtonElement>): void => {
    const { left, width } = event.currentTarget.getBoundingClientRect()
    // A click without a position comes from the keyboard.
    const isPointed = event.detail > 0 && width > 0
    onChoose?.(isPointed ? axis.fromMs + ((event.clientX - left) / width) * (axis.toMs - axis.fromMs) : defaultMs)
  }
  return (
    <div className={`lane ${props.className ?? ''}`}>
      <div className="lane-name">{props.name}</div>
      <div className="lane-time">
        {props.children}
        {onChoose && (
          <button
            type="button"
            className="lane-choose"
            aria-label={props.chooses}
            title={props.chooses}
            onClick={choose}
          />
        )}
      </div>
      <div className="lane-end">{props.end}</div>
    </div>
  )
}

/** A time span: thick for an outage, thin for a warning, dashed for work in progress. */
export function Span({ tone, fromMs, toMs }: { tone: Tone; fromMs: number; toMs?: number | undefined }) {
  const axis = useContext(AxisContext)
  if (toMs !== undefined && toMs < axis.fromMs) return null
  return (
    <i
      className={`span span-${tone}`}
      style={spanStyle(share(axis, fromMs), toMs === undefined ? '100%' : share(axis, toMs))}
    />
  )
}

/** A deployment marker, labelled with its version. */
export function Flag({ atMs, text }: { atMs: number; text?: string | undefined }) {
  const axis = useContext(AxisContext)
  if (atMs < axis.fromMs || atMs > axis.toMs) return null
  const isLate = atMs > axis.toMs - (axis.toMs - axis.fromMs) * 0.12
  return (
    <i className={isLate ? 'flag flag-left' : 'flag'} style={spanStyle(share(axis, atMs))}>
      {text !== undefined && <span>{text}</span>}
    </i>
  )
}

/** Shades the background of a graph from the given time onwards. */
export function Shade({ fromMs }: { fromMs: number }) {
  const axis = useContext(AxisContext)
  return <i className="shade" style={spanStyle(share(axis, fromMs))} />
}
