import type { ApiDeployPlan, ApiProjectPlan } from '../../../../src/api/types.ts'
import { Comparison, type Row } from '../comparison.tsx'
import { escapeInvisible } from '../visible-text.ts'

/** Shows a project's plan: its comparison, warnings and refusals. */
export function PlanView({ plan, warnings = [] }: { plan: ApiProjectPlan; warnings?: readonly string[] }) {
  const ofServices = plan.services.flatMap(({ service, warnings }) =>
    warnings.map((text) => (text.includes(service) ? text : `${service}: ${text}`)),
  )
  // A proposal's comparison may not have been recorded.
  const rows =
    plan.comparison ??
    plan.services.flatMap(({ service, changes }) =>
      serviceRows(changes, 'as proposed').map((row) => ({ ...row, service })),
    )

  return (
    <>
      <Comparison rows={rows} warnings={[...warnings, ...plan.warnings, ...ofServices, ...(plan.restored ?? [])]} />
      {refusalsOf(plan).map((message) => (
        <p key={message} className="bad wrap">
          Refused: {escapeInvisible(message)}
        </p>
      ))}
    </>
  )
}

export function refusalsOf(plan: ApiProjectPlan): string[] {
  const refusals = [plan, ...plan.services].flatMap((each) => each.refusals)
  return [...new Set(refusals.map(({ message }) => message))]
}

/**
 * Lists the changed settings of a single service, whose plan has no comparison.
 * @param newCode takes the place of the next bundle's digest, which means nothing to a user
 */
export function serviceRows(changes: ApiDeployPlan['changes'], newCode: string): Row[] {
  const hasOtherImage = changes.some(({ path }) => path === 'container.image')

  return changes.flatMap(({ path, from, to }) => {
    if (path === 'version' || (path === 'artifact' && hasOtherImage)) return []
    if (path === 'artifact') return { subject: 'Code', current: from && 'as deployed', after: newCode }
    return { subject: path, current: from, after: to }
  })
}
