import type { SnakeCased } from '../../base/json/field-names.ts'
import type { ProjectPlan, RehearsalStart } from '../../deploy/contract/project.ts'
import { changesAnything } from '../../deploy/contract/text/plan-text.ts'

/** Even a deploy that changes nothing is rehearsed once, so that the next one has something to start from. */
export function needsRehearsal(
  { services, unlisted }: SnakeCased<ProjectPlan>,
  start: RehearsalStart,
  prunes: boolean,
): boolean {
  return start.request === undefined || services.some(changesAnything) || (prunes && unlisted.length > 0)
}
