/* What a push or a proposal does only once a user has approved it. */
import { cutText } from '../../base/text/cut-text.ts'
import type { DeployPlan } from '../../deploy/contract/deployment.ts'
import type { ProjectPlan } from '../../deploy/contract/project.ts'
import type { PushQuestion } from './pushes.ts'

export const QUESTION_CHARACTERS_MAX = 1_000

/** A rollback leaves the stored file as it is. @param revision the one that deployed the file */
export function withdrawnFileQuestion(project: string, revision: number): PushQuestion {
  const message = `${project} was rolled back to before revision ${revision}, which changed its stored file. This deploy applies that change again, unless you remove it from the file (p2p repos file ${project})`
  return { service: project, message, approver: 'member' }
}

export function draftQuestion({ project, services }: ProjectPlan): PushQuestion {
  const groups = Map.groupBy(
    services.filter(({ changes }) => changes.length > 0),
    ({ fromVersion }) => (fromVersion === undefined ? 'adds' : 'changes'),
  )
  const changed = Array.from(groups, ([verb, plans]) => `${verb} ${plans.map(({ service }) => service).join(', ')}`)
  const message = `${project} has a new project file, which ${changed.join(', and ') || 'adds and changes no service'}`
  return { service: project, message: cutText(message, QUESTION_CHARACTERS_MAX), approver: 'member' }
}

/** Lists what another file would take away. The author of a repository's first file may never have seen the stored one. */
export function lossQuestions({ services, unlisted }: ProjectPlan): PushQuestion[] {
  const question = (service: string, text: string): PushQuestion => ({
    service,
    message: cutText(`${service} ${text}`, QUESTION_CHARACTERS_MAX),
    approver: 'member',
  })
  return [
    ...unlisted.map((service) => question(service, 'is not in the new file, so it is removed. Its data is kept')),
    ...services.flatMap(({ service, changes }) => {
      const lost = changes.flatMap(({ path, from, to }) => {
        const [, kind, name] = /^(env|secrets|uses|volumes)\.(.+)/s.exec(path) ?? []
        if (from === undefined) return []
        if (kind === 'env' || kind === 'secrets') {
          const isSet = changes.some(
            (each) => each.to !== undefined && [`env.${name}`, `secrets.${name}`].includes(each.path),
          )
          return `the ${isSet ? 'current value of' : 'variable'} ${name}`
        }
        if (kind) return kind === 'uses' ? `its connection to ${from}` : `the volume ${from}`
        return path === 'host' && to === undefined ? `the host ${from}` : []
      })
      return lost.length > 0 ? question(service, `loses ${lost.join(', ')} with the new file`) : []
    }),
  ]
}

export function confirmationsOf({ service, confirmations = [] }: DeployPlan, only?: 'EMPTY_VOLUMES'): PushQuestion[] {
  return confirmations.flatMap(({ code, message }) => {
    const text = code === 'EMPTY_VOLUMES' ? `${message}. If approved, it starts empty, and nothing is deleted` : message
    return (only ?? code) === code ? { service, message: text, approver: 'member' } : []
  })
}

export function questionsOf(plan: DeployPlan): PushQuestion[] {
  const { service, refusals } = plan
  return [
    ...refusals.flatMap(({ message, approver }) => (approver ? { service, message, approver } : [])),
    ...confirmationsOf(plan),
  ]
}

/** Returns the refusals that no approval lifts. */
export function failuresOf(plan: DeployPlan): DeployPlan['refusals'] {
  const asked = confirmationsOf(plan, 'EMPTY_VOLUMES').length > 0 ? ['EMPTY_DATA', 'NO_PLACE'] : []
  return plan.refusals.filter(({ code, approver }) => !approver && !asked.includes(code))
}

export function backupQuestions({ backups = [] }: ProjectPlan): PushQuestion[] {
  return backups
    .filter(({ isFromDefault }) => !isFromDefault)
    .map(({ name, settings }) => ({
      service: name,
      message: settings ? `its backup settings become ${JSON.stringify(settings)}` : 'its backups end',
      approver: 'admin',
    }))
}

export function withService(service: string, text: string): string {
  return text.startsWith(service) ? text : `${service}: ${text}`
}
