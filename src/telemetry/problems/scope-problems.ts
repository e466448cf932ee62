import type { UnconfirmedGrants } from '../../deploy/contract/project-access.ts'
import { GRANT_ALL } from '../../base/services/scope.ts'
import type { Finding } from '../contract/problem.ts'
import { firstNames } from '../../base/text/first-names.ts'

const NAMES_SHOWN_MAX = 4

/** It is informational, so that an upgrade leaves the cluster healthy. */
export function unconfirmedGrantsProblem({ project, names }: UnconfirmedGrants): Finding {
  return {
    id: `inherited-access/${project}`,
    cause: 'inherited-access',
    severity: 'info',
    title: names.includes(GRANT_ALL)
      ? `The code of ${project} can reach every project, through a grant that no admin has confirmed`
      : `${project} has grants that no admin has confirmed: ${firstNames(names, NAMES_SHOWN_MAX)}`,
    detail:
      'The upgrade added them, so that the calls and events that crossed the border of the project keep working. It cannot tell whether those were intended.',
    remedy: `To see the grants, and to keep or remove them, run: p2p projects allow ${project}`,
  }
}

export function removedTaskDatabaseProblem({ project, service }: { project: string; service: string }): Finding {
  return {
    id: `tasks/${service}/removed`,
    cause: 'tasks-unavailable',
    severity: 'warning',
    title: `${project} keeps its tasks in ${service}, which has been removed`,
    detail: 'The tasks in it do not run, and new ones are stored elsewhere.',
    remedy: `To bring it back with its tasks, run this in the folder of ${project}: p2p deploy`,
  }
}
