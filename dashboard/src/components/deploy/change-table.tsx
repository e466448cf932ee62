import type { ReactNode } from 'react'
import type { ApiDeployPlan, ApiRevision } from '../../../../src/api/types.ts'
import { versionText } from '../../../../src/deploy/contract/deployment.ts'
import { Commit } from '../projects/commit.tsx'
import { escapeInvisible } from '../visible-text.ts'

export type ChangeRow = [name: string, now: ReactNode, then: ReactNode]

/** Compares what runs with the result of a rollback. @param isCompared false to show only what runs */
export function ChangeTable(props: { groups: { title?: string; rows: ChangeRow[] }[]; isCompared?: boolean }) {
  const { groups, isCompared = true } = props
  return (
    <table className="table change">
      <thead>
        <tr>
          <th scope="col">
            <span className="hidden-text">Property</span>
          </th>
          <th scope="col">Current</th>
          {isCompared && <th scope="col">After rollback</th>}
        </tr>
      </thead>
      {groups.map(({ title = '', rows }) => (
        <tbody key={title}>
          {title !== '' && (
            <tr className="group">
              <th scope="rowgroup" colSpan={3}>
                {escapeInvisible(title)}
              </th>
            </tr>
          )}
          {rows.map(([name, now, then]) => (
            <tr key={name}>
              <th scope="row" className="fits">
                {escapeInvisible(name)}
              </th>
              <td className="fits">{now}</td>
              {isCompared && <td className="fits">{then}</td>}
            </tr>
          ))}
        </tbody>
      ))}
    </table>
  )
}

/**
 * Turns a plan's changes into rows. The digests of two bundles mean nothing to a user, so that row says where the earlier one is from.
 * @param origin such as `revision 3`
 */
export function changeRows(changes: ApiDeployPlan['changes'], origin: string): ChangeRow[] {
  const hasOtherImage = changes.some(({ path }) => path === 'container.image')
  return changes.flatMap(({ path, from = '–', to = '–' }): ChangeRow[] => {
    if (path === 'artifact') return hasOtherImage ? [] : [['Code', 'as deployed', <b>as in {origin}</b>]]
    const text = (value: string): string => escapeInvisible(path === 'version' ? versionText(value) : value)
    return [[path, text(from), <b>{text(to)}</b>]]
  })
}

/** Returns no row if neither commit is known. */
export function commitRows(now: ApiRevision['source'], then: ApiRevision['source']): ChangeRow[] {
  return (now?.commit ?? then?.commit) ? [['Commit', <Commit source={now} />, <Commit source={then} />]] : []
}
