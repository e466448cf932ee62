import { UNVERSIONED } from '../../../bundles/contract/artifact.ts'
import { versionText, withVersion } from '../deployment.ts'
import type { ShownPlan, ShownProjectPlan } from './shown-types.ts'
import { comparisonLines, type ShownRow, takenBack } from '../comparison-text.ts'
import type { RollbackPreview } from '../rollback.ts'
import { actorName } from '../../../base/text/actor-name.ts'
import { plain, type TextStyle } from '../../../base/text/plain.ts'
import { plural } from '../../../base/text/plural.ts'

const NAME_WIDTH_MAX = 32

/** Whether a plan would change anything. */
export function changesAnything({ changes, nodes }: ShownPlan): boolean {
  return changes.length > 0 || nodes.some(({ from, to, replaces }) => from !== to || replaces)
}

/** Formats a plan as a diff: changed fields, affected nodes, breaking changes, warnings and refusals. */
export function planText(plan: ShownPlan, style: TextStyle): string {
  return [headLine(plan, style), ...fieldLines(plan, style), ...nodeLines(plan, style), ...remarkLines(plan, style)]
    .map((line) => `${line}\n`)
    .join('')
}

/**
 * Formats a project's comparison, and below it what the plan of each service adds to that.
 * @param isBrief omits the details of a new service, which only repeat its file
 */
export function projectChangesText(
  { comparison, services }: Pick<ShownProjectPlan, 'comparison' | 'services'>,
  style: TextStyle,
  isBrief = false,
): string {
  const plans = services.map((plan) =>
    isBrief && plan.from_version === undefined ? { ...plan, changes: [], nodes: [] } : plan,
  )
  // The stored plan of a push may have no comparison.
  if (!comparison) return plans.map((plan) => planText(plan, style)).join('')

  const details = plans.flatMap((plan) => {
    const lines = [...nodeLines(plan, style), ...remarkLines({ ...plan, comparison }, style)]
    const isInTable = comparison.some(({ service }) => service === plan.service)
    if (isInTable && lines.length === 0 && !plan.has_earlier_data) return []

    const heading = isInTable && !changesAnything(plan) ? style('bold', plain(plan.service)) : headLine(plan, style)
    return [heading, ...lines]
  })

  const shortened = services.filter((plan) => isBrief && plan.from_version === undefined).map(({ service }) => service)
  const rows = comparison.filter(
    ({ kind, service = '' }) => !shortened.includes(service) || kind === 'service' || kind === 'release',
  )
  return comparisonText(rows, style) + details.map((line) => `${line}\n`).join('')
}

/** Formats a comparison, if there is one, and the warnings that it does not already give. */
export function comparisonText(rows: ShownRow[] | undefined, style: TextStyle, warnings: string[] = []): string {
  const table = rows?.length ? [...comparisonLines(rows, style), ''] : []
  const remarks = remarkLines({ comparison: rows, warnings, incompatible: [], refusals: [] }, style)
  return [...table, ...remarks].map((line) => `${line}\n`).join('')
}

/** Drops the sentences that head a comparison. The API also lists them among its warnings and consequences. */
export function notTakenBack(sentences: readonly string[], rows: readonly ShownRow[] = []): string[] {
  const shown = takenBack(rows)
  return sentences.filter((text) => !shown.includes(text))
}

/** Formats what a rollback will do. A refused rollback will do nothing, and its error says why. */
export function rollbackText(preview: RollbackPreview, style: TextStyle): string {
  if (preview.refusals.length > 0) return ''
  const warnings = preview.restored.map((text) => `${style('yellow', 'warning:')} ${plain(text)}`)
  const notes = preview.notes.map((text) => plain(text))
  return [plain(preview.summary), ...fieldLines(preview, style), ...notes, ...warnings]
    .map((line) => `${line}\n`)
    .join('')
}

function headLine({ service, from_version: from, to_version: to, ...plan }: ShownPlan, style: TextStyle): string {
  const name = style('bold', plain(service))
  const withName = (version: string): string => withVersion(name, plain(version))
  if (from === undefined)
    return `${withName(to)}, ${plan.has_earlier_data ? 'deployed before, and its data was kept' : 'new'}`
  if (from !== to) return `${name} ${versionText(plain(from))} -> ${versionText(plain(to))}`
  return `${withName(to)}${changesAnything({ service, to_version: to, ...plan }) ? '' : ': nothing to change'}`
}

function fieldLines(plan: Pick<ShownPlan, 'changes'>, style: TextStyle): string[] {
  const textOf = (path: string, value?: string): string | undefined =>
    value !== undefined && path === 'version' ? versionText(value) : value
  const changes = plan.changes
    .filter(({ path, from, to }) => path !== 'version' || from !== undefined || to !== UNVERSIONED)
    .map(({ path, from, to }) => ({ path, from: textOf(path, from), to: textOf(path, to) }))
  const width = columnWidth(changes.map(({ path }) => path))
  return changes.map(({ path, from, to }) => {
    const name = plain(path).padEnd(width)
    if (from === undefined) return style('green', `  + ${name}  ${plain(to ?? '')}`)
    if (to === undefined) return style('red', `  - ${name}  ${plain(from)}`)
    return style('yellow', `  ~ ${name}  ${plain(from)} -> ${plain(to)}`)
  })
}

function nodeLines({ nodes }: ShownPlan, style: TextStyle): string[] {
  const changed = nodes.filter(({ from, to, replaces }) => from !== to || replaces)
  if (changed.length === 0) return []
  const width = columnWidth(changed.map(({ node_id: id }) => id))
  return [
    'On the nodes:',
    ...changed.map(({ node_id: id, from, to, replaces }) => {
      const name = plain(id).padEnd(width)
      if (from === 0) return style('green', `  + ${name}  ${plural(to, 'instance')}`)
      if (to === 0) return style('red', `  - ${name}  ${plural(from, 'instance')}`)
      const change = from === to ? plural(to, 'instance') : `${from} -> ${plural(to, 'instance')}`
      return style('yellow', `  ~ ${name}  ${change}${replaces ? ', replaced' : ''}`)
    }),
  ]
}

/** Returns the width to pad names to. */
function columnWidth(names: readonly string[]): number {
  return Math.min(NAME_WIDTH_MAX, Math.max(0, ...names.map((name) => plain(name).length)))
}

export function remarkLines(
  {
    notes = [],
    loss_note: lossNote,
    incompatible,
    warnings,
    refusals,
    comparison,
  }: Pick<ShownPlan, 'notes' | 'loss_note' | 'incompatible' | 'warnings' | 'refusals'> &
    Pick<ShownProjectPlan, 'comparison'>,
  style: TextStyle,
): string[] {
  return [
    ...notes.concat(lossNote ?? []).map((text) => plain(text)),
    // If nothing calls a method, a breaking change to that method is listed under the warnings instead of here.
    ...incompatible
      .filter(({ callers }) => callers.length > 0)
      .map(({ method, what, callers }) => {
        const who = callers.map((caller) => plain(actorName(caller))).join(', ')
        return `${style('yellow', 'breaks:')} ${plain(method)}: ${plain(what)}; called by ${who}`
      }),
    ...notTakenBack(warnings, comparison).map((text) => `${style('yellow', 'warning:')} ${plain(text)}`),
    ...refusals.map(
      ({ code, message }) => `${style('red', 'refused:')} ${plain(message)} ${style('dim', `(${code})`)}`,
    ),
  ]
}

/** Formats the whole plan of a project's deploy. */
export function projectPlanText(
  plan: ShownProjectPlan,
  style: TextStyle,
  { prunes, isBrief = false }: { prunes: boolean; isBrief?: boolean },
): string {
  const unlisted = plain(plan.unlisted.join(', '))
  // A comparison has rows for removed services and for backups.
  const { unlisted: removed = [], backups: schedules = [] } = plan.comparison ? {} : plan
  const pruned = prunes
    ? removed.map((service) => style('red', `${plain(service)}: will be removed; its data stays`))
    : unlisted === ''
      ? []
      : [`No longer in the file, but still deployed: ${unlisted}. To remove them, deploy with --prune`]
  const backups = schedules.map(({ name, settings }) => {
    const keys = Object.entries(settings ?? {}).map(([key, value]) => (value === true ? key : `${key} ${value}`))
    return plain(`${name}: backup ${settings ? keys.join(', ') : 'is no longer scheduled'}`)
  })
  const lines = [...pruned, ...backups, ...remarkLines({ ...plan, incompatible: [] }, style)]
  return [projectChangesText(plan, style, isBrief), ...lines.map((line) => `${line}\n`)].join('')
}
