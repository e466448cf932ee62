import { useComputedColorScheme } from '@mantine/core'
import { type ReactNode, useEffect, useRef, useState } from 'react'
import UPlot from 'uplot'
import 'uplot/dist/uPlot.min.css'
import { dateTime } from '../format.ts'
import { type Axis, Lane } from './lanes.tsx'

/** One line of a graph, with a value for each timestamp. A null value marks a gap. */
export interface Series {
  name: string
  values: (number | null)[]
  /** Drawn in red, and only where it is above zero. */
  isFailure?: boolean | undefined
}

/** Returns the points that have a gap on both sides. They are drawn as dots, because a line through a single point would be invisible. */
function lonePoints({ data }: UPlot, seriesIndex: number): number[] {
  const values = data[seriesIndex] ?? []
  return [...values.keys()].filter(
    (at) => values[at] !== null && (values[at - 1] ?? null) === null && (values[at + 1] ?? null) === null,
  )
}

/** Leaves out the zeros, except those at which a period of failures begins and ends. */
function withoutQuietPeriods(values: Series['values']): Series['values'] {
  return values.map((value, at) => (value || values[at - 1] || values[at + 1] ? value : null))
}

/** Returns a round upper bound for the values. @param base 1,024 for bytes, whose units are powers of 1,024 */
function topOf(series: readonly Series[], base: number): number {
  const max = Math.max(0, ...series.flatMap(({ values }) => values.map((value) => value ?? 0)))
  if (max <= 0) return 1
  const unit = base ** Math.floor(Math.log(max) / Math.log(base))
  const digits = 10 ** Math.floor(Math.log10(max / unit))
  return ([1, 2, 5, 10].find((step) => step * digits * unit >= max) ?? 10) * digits * unit
}

/** A time series graph that fills one row of a graph stack. Shows the value under the pointer, or else the latest value. */
export function Graph(props: {
  title: string
  axis: Axis
  /** Unix seconds, ascending. */
  times: number[]
  /** The first series is emphasised and has a filled area. */
  series: Series[]
  format: (value: number | null) => string
  /** Upper bound of the scale. By default, the scale is fitted to the values. */
  max?: number | undefined
  /** Factor between the scale's units: 1,024 for bytes, otherwise 1,000. */
  base?: number | undefined
  tone?: 'bad' | 'warn' | undefined
  isTall?: boolean | undefined
  end?: ReactNode
  /** Called with the time that the user selects, in Unix seconds. */
  onChoose?: (time: number) => void
  /** Deployment markers. */
  children?: ReactNode
}) {
  const box = useRef<HTMLDivElement>(null)
  const plot = useRef<UPlot>(undefined)
  const [at, setAt] = useState<number | null>(null)
  const scheme = useComputedColorScheme('light')
  const { title, format, series, times, tone, axis } = props
  const choose = useRef(props.onChoose)
  choose.current = props.onChoose
  const top = props.max ?? topOf(series, props.base ?? 1_000)
  const scales = useRef({ axis, top })
  scales.current = { axis, top }
  const names = series.map(({ name }) => name).join('|')
  const failureIndex = series.findIndex(({ isFailure }) => isFailure)

  useEffect(() => {
    const element = box.current
    if (!element) return
    const style = getComputedStyle(document.documentElement)
    const strong = style.getPropertyValue(tone ? `--${tone}` : '--graph').trim()
    const bad = style.getPropertyValue('--bad').trim()
    const strokes = [strong, failureIndex === 1 ? bad : `${style.getPropertyValue('--graph').trim()}80`]
    const created = new UPlot(
      {
        width: element.clientWidth,
        height: element.clientHeight,
        padding: [1, 0, 1, 0],
        legend: { show: false },
        cursor: { y: false, sync: { key: 'lanes' }, points: { size: 6 }, drag: { x: false, y: false } },
        scales: {
          x: { range: () => [scales.current.axis.fromMs / 1000, scales.current.axis.toMs / 1000] },
          y: { range: () => [0, scales.current.top] },
        },
        axes: [{ show: false }, { show: false }],
        series: [
          {},
          ...names.split('|').map((label, index) => ({
            label,
            stroke: strokes[index % strokes.length] as string,
            width: 1.5,
            points: {
              show: true,
              size: 4,
              width: 0,
              fill: strokes[index % strokes.length] as string,
              filter: lonePoints,
            },
            ...(index === 0 && { fill: `${strong}1f` }),
            ...(index === failureIndex && { width: 2.5, fill: `${bad}66` }),
          })),
        ],
        hooks: { setCursor: [({ cursor }) => setAt(cursor.idx ?? null)] },
      },
      [[], ...names.split('|').map(() => [])],
      element,
    )
    plot.current = created
    created.over.addEventListener('click', () => {
      const time = created.data[0][created.cursor.idx ?? -1]
      if (time !== undefined) choose.current?.(time)
    })
    const resized = new ResizeObserver(() => {
      created.setSize({ width: element.clientWidth, height: element.clientHeight })
    })
    resized.observe(element)
    return () => {
      resized.disconnect()
      created.destroy()
      plot.current = undefined
    }
  }, [scheme, names, tone, failureIndex])

  useEffect(() => {
    // Skip drawing while the tab is hidden. The graph is redrawn once the tab is visible again.
    if (document.hidden) return

    const lines = series.map(({ values, isFailure }) => (isFailure ? withoutQuietPeriods(values) : values))
    plot.current?.setData([times, ...lines])
  })

  const last = times.length - 1
  /** Keyboard control: the left and right arrows step through the values, and Enter opens the logs at that time. */
  const onKeyDown = (event: React.KeyboardEvent): void => {
    const step = { ArrowLeft: -1, ArrowRight: 1, PageUp: -10, PageDown: 10, Home: -last, End: last }[event.key]
    const time = times[at ?? last]
    if (event.key === 'Enter' && time !== undefined) choose.current?.(time)
    const created = plot.current
    if (step === undefined || !created) return
    event.preventDefault()
    const index = Math.min(last, Math.max(0, (at ?? last) + step))
    created.setCursor({ left: created.valToPos(times[index] ?? 0, 'x'), top: 10 })
  }

  const shown = Math.min(at ?? last, last)
  const time = times[shown]
  const [stat = '', ...others] = series.map(({ values }) => format(values[shown] ?? null))
  const text = series
    .map(({ name, values }) => `${series.length > 1 ? `${name} ` : ''}${format(values[shown] ?? null)}`)
    .join(' · ')
  return (
    <Lane
      className={props.isTall ? 'lane-plot lane-tall' : 'lane-plot'}
      name={
        <>
          <span className="muted">{title}</span>
          <p>
            <b className={tone ? `figure ${tone}` : 'figure'}>{stat}</b>{' '}
            <span className="muted small">
              {series.length > 1 &&
                `${series[0]?.name}, ${others.map((other, index) => `${other} ${series[index + 1]?.name}`).join(', ')}`}
              {at !== null && time !== undefined && ` at ${dateTime(time).slice(11)}`}
            </span>
          </p>
        </>
      }
      end={<span className="muted small">{props.end}</span>}
    >
      <span className="top">{format(top)}</span>
      <div
        className="plot"
        ref={box}
        role="slider"
        tabIndex={0}
        aria-label={`${title} over time`}
        aria-valuemin={0}
        aria-valuemax={Math.max(0, last)}
        aria-valuenow={Math.max(0, shown)}
        aria-valuetext={time === undefined ? 'no data' : `${dateTime(time)}: ${text}`}
        data-can-choose={props.onChoose !== undefined}
        onKeyDown={onKeyDown}
        onBlur={() => plot.current?.setCursor({ left: -10, top: -10 })}
      />
      {props.children}
    </Lane>
  )
}
