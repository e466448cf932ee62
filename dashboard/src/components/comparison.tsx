import type { ReactNode } from 'react'
import { ABSENT, byService, type ShownRow, takenBack } from '../../../src/deploy/contract/comparison-text.ts'
import { escapeInvisible } from './visible-text.ts'
import { withZonedTimes } from './format.ts'

export interface Row extends Pick<ShownRow, 'service' | 'subject' | 'takes_back'> {
  current?: ReactNode
  after?: ReactNode
}

/**
 * Shows what a change takes back, its table, and then its other warnings.
 * @param props.rows undefined if they are unknown, which is not the same as no change
 */
export function Comparison(props: { rows: readonly Row[] | undefined; warnings?: readonly string[] | undefined }) {
  const { rows, warnings = [] } = props
  const losses = takenBack(rows ?? [])
  const otherWarnings = [...new Set(warnings)].filter((text) => !losses.some((loss) => text.endsWith(loss)))

  return (
    <>
      {losses.length > 0 && (
        <div className="note note-warn taken-back" role="group" aria-label="Taken back">
          <b>Taken back</b>
          <ul>
            {losses.map((text) => (
              <li key={text}>{escapeInvisible(withZonedTimes(text))}</li>
            ))}
          </ul>
        </div>
      )}
      {rows?.length === 0 && <p className="muted">Nothing that runs changes.</p>}
      {rows && rows.length > 0 && <ComparisonTable rows={rows} />}
      {otherWarnings.map((text) => (
        <p key={text} className="warn wrap">
          {escapeInvisible(withZonedTimes(text))}
        </p>
      ))}
    </>
  )
}

/** @param props.after the heading of the last column, or false to show only what runs */
export function ComparisonTable({ rows, after = 'After' }: { rows: readonly Row[]; after?: string | false }) {
  return (
    <table className="table change" aria-label="Comparison">
      <thead>
        <tr>
          <th scope="col">
            <span className="hidden-text">Property</span>
          </th>
          <th scope="col">Current</th>
          {after && <th scope="col">{after}</th>}
        </tr>
      </thead>
      {byService(rows).map(([service, group]) => (
        <tbody key={service}>
          {service !== '' && (
            <tr className="group">
              <th scope="rowgroup" colSpan={3}>
                {escapeInvisible(service)}
              </th>
            </tr>
          )}
          {group.map((row, index) => (
            <tr key={index} className={row.takes_back === undefined ? undefined : 'change-loss'}>
              <th scope="row" className="fits">
                {escapeInvisible(row.subject)}
              </th>
              <td className="fits">{cellOf(row.current)}</td>
              {after && <td className="fits change-after">{cellOf(row.after)}</td>}
            </tr>
          ))}
        </tbody>
      ))}
    </table>
  )
}

function cellOf(value: ReactNode = ABSENT): ReactNode {
  return typeof value === 'string' ? escapeInvisible(value) : value
}
