import { spanInWords } from '../../base/text/relative-time.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import { stepsOf, type StoredOperation } from '../../deploy/coordinator/operations/operation.ts'
import type { BackupDating, LostDataAdvice } from '../../deploy/plan/data-problem.ts'
import { directoriesIn } from '../../deploy/plan/move-group.ts'
import type { BackupParts } from './backup-parts.ts'
import { copyAdvice } from '../plan/best-source.ts'

/** Words the choice of `bestSource` for every status, plan, operation and refusal that concerns unavailable data. */
export function createLostDataAdvice({ needs, facts }: Pick<BackupParts, 'needs' | 'facts'>): LostDataAdvice {
  /** The own directory of a service with volumes is usually empty, so it comes last. */
  function directoriesOf(service: string): DataDirectory[] {
    const plan = needs.state.plan(service)
    const names = plan ? directoriesIn(plan) : []
    const directories = names.flatMap((name) => facts.directories().get(name) ?? [])
    return directories.sort((a, b) => Number(b.hasData) - Number(a.hasData))
  }

  function restoreAdvice(directory: DataDirectory, dating: BackupDating): string | undefined {
    const { name, nodes } = directory
    const { latest } = facts.recoverable(name, directory)
    if (!latest || facts.isRepositoryUnavailable(name)) return undefined

    const offline = nodes.filter((nodeId) => !facts.isOnline(nodeId))
    const verb = offline.length > 1 ? 'are' : 'is'
    const precaution = offline.length === 0 ? '' : `make sure that ${offline.join(' and ')} ${verb} off and `
    const age = spanInWords(needs.clock.wallMs() - Date.parse(latest.time))
    const period = dating === 'age' ? `of the last ${age}` : `since ${latest.time}`
    const command = `p2p backups restore ${name} --node ${facts.restoreNode(directory)}`
    return `If the data is lost, ${precaution}restore the last backup, which loses the changes ${period}: ${command}`
  }

  /** Apps wait for the first clone of replaced data, so until then what the standbys have set aside lacks no commit. */
  function setAsideAdvice({ name, plan }: DataDirectory): string | undefined {
    const { awaitsStandby, standbys = [] } = plan.replication ?? {}
    const holders = standbys.map(({ nodeId }) => nodeId).filter((nodeId) => facts.isOnline(nodeId))
    if (!awaitsStandby || holders.length === 0) return undefined

    const hasReplaced = (operation: StoredOperation): boolean =>
      stepsOf(operation, 'swap').some(({ directory, hasBegun }) => directory === name && hasBegun) ||
      stepsOf(operation, 'import').some(({ directories }) => directories.includes(name))
    const { kind } = needs.operations.all().findLast(hasReplaced) ?? {}
    if (kind === undefined) return undefined

    const version = kind === 'upgrade' ? 'deploy the previous version with --force and --detach, then ' : ''
    return `The data from before the ${kind} is set aside on ${holders.join(' and ')}. To go back to it, ${version}find its ID with "p2p data ${name}", and run: p2p data restore ${name} ID`
  }

  function sourceTextOf(directory: DataDirectory, dating: BackupDating): string | undefined {
    if (facts.awaitsDeploy(directory)) return `If the data is lost, ${deployAdvice(directory)}`

    const source = facts.bestSource(directory)
    const standby = copyAdvice(directory.plan, source)
    if (standby === undefined) return setAsideAdvice(directory) ?? restoreAdvice(directory, dating)

    // Standbys that are all offline may never return.
    const needsLastResort = source.kind === 'undecided' && source.online.length === 0
    const restore = needsLastResort ? restoreAdvice(directory, dating) : undefined
    return restore === undefined ? standby : `${standby}. ${restore}`
  }

  /** One command is enough, because a restore on another node takes the other directories of its group along. */
  function bestSourceText(service: string, dating: BackupDating = 'age'): string | undefined {
    return directoriesOf(service)
      .values()
      .map((directory) => sourceTextOf(directory, dating))
      .find(Boolean)
  }

  function remedy(service: string, dating?: BackupDating): string | undefined {
    const unavailable = directoriesOf(service).filter((directory) => facts.isUnavailable(directory))
    const [first] = unavailable
    if (!first) return undefined
    if (unavailable.some((directory) => facts.awaitsDeploy(directory))) return deployAdvice(first)

    const advice = bestSourceText(service, dating)
    if (advice === undefined) return undefined

    const offline = first.nodes.find((nodeId) => !facts.isOnline(nodeId))
    return offline === undefined ? `mount its disk. ${advice}` : `start ${offline} again. ${advice}`
  }

  return { bestSourceText, remedy }
}

function deployAdvice({ deployment }: DataDirectory): string {
  return `deploy or push ${deployment.project} again, which restores its latest backups first`
}
