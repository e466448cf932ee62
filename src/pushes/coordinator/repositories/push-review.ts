/* Decides what each warning, question and refusal of a deploy means for a push. See docs/adr/0060-pushes.md. */
import { hash } from 'node:crypto'
import { cutText } from '../../../base/text/cut-text.ts'
import { APPROVERS } from '../../../deploy/contract/deployment-schemas.ts'
import type { DeployPlan } from '../../../deploy/contract/deployment.ts'
import type { ProjectPlan, ProjectRequest } from '../../../deploy/contract/project.ts'
import { forPush } from '../../contract/push-text.ts'
import type { PushPlanner } from '../../contract/repository.ts'
import { boundedComparison } from '../../plan/bounded-comparison.ts'
import type { AttemptResult, Push, PushQuestion } from '../../plan/pushes.ts'

/** These keep a push within one value of the store. Further questions are asked after the first ones have been approved. */
const ITEMS_MAX = 16
const CHARACTERS_MAX = 1_000

type Findings = Pick<Push, 'digest' | 'warnings' | 'approval' | 'comparison' | 'questions' | 'missingSecrets'>

interface ReviewNeeds {
  /** Returns the output of the job so far. */
  lines: () => readonly string[]
  /** Called before the deploy begins, so that the next leader knows the findings too. */
  save: (findings: Findings) => Promise<void>
}

/** Reviews the plan of one job. */
export class PushReview implements PushPlanner {
  readonly #needs: ReviewNeeds
  readonly #push: Push
  readonly #maySkip: boolean
  #clientWarnings: string[] | undefined
  /** Set if the last plan decides the job's result. */
  result: AttemptResult | undefined
  /** Set if the job deploys a draft, or a commit's own file in place of the stored one. */
  fileChange: 'draft' | 'takeover' | undefined

  constructor(needs: ReviewNeeds, { push, maySkip }: { push: Push; maySkip: boolean }) {
    this.#needs = needs
    this.#push = push
    this.#maySkip = maySkip
  }

  async plan<Result extends { plan: ProjectPlan }>(
    sent: ProjectRequest,
    planned: (request: ProjectRequest) => Promise<Result>,
  ): Promise<Result> {
    const { approved = [], commit, deployed } = this.#push
    const isOpen = ({ service, message }: PushQuestion): boolean =>
      !approved.some((each) => each.service === service && each.message === message)
    const digest = digestOf(sent, commit)
    let request: ProjectRequest = { ...sent, push: { approved, setsBackups: !sent.preview } }
    let result = await planned(request)
    const isDraft = this.fileChange === 'draft'
    if (this.#maySkip && !isDraft && digest === deployed?.digest) {
      this.result = { state: 'succeeded', skip: 'unchanged' }
      return { ...result, plan: { ...result.plan, isSkipped: true } }
    }
    // Backup settings wait for an admin, but the rest of the commit does not.
    let ofBackups = backupQuestions(result.plan).filter(isOpen)
    if (ofBackups.length > 0 && !isDraft) {
      result = await planned((request = { ...request, push: { approved, setsBackups: false } }))
      const applied = backupQuestions(result.plan).map((each) => JSON.stringify(each))
      ofBackups = ofBackups.filter((each) => !applied.includes(JSON.stringify(each)))
    }
    const emptied = result.plan.services.flatMap((each) => confirmationsOf(each, 'EMPTY_VOLUMES'))
    if (emptied.length > 0 && !emptied.some(isOpen)) result = await planned({ ...request, emptyVolumes: true })

    const { plan } = result
    const ofServices = plan.services.flatMap(questionsOf).filter(isOpen)
    const open = [
      ...(isDraft ? [draftQuestion(plan)] : []),
      ...(this.fileChange ? lossQuestions(plan).filter(isOpen) : []),
      ...ofServices,
      ...(isDraft ? ofBackups : []),
    ]
    const failures = [...plan.refusals, ...plan.services.flatMap(failuresOf)]
    // The user sets a draft's missing secrets while approving it.
    const failure = failures.find(({ secret }) => !isDraft || secret === undefined)
    const questions = (failure ? [] : open.length > 0 ? open : ofBackups)
      .filter(({ message }) => message.length <= CHARACTERS_MAX)
      .slice(0, ITEMS_MAX)
    const reasons = questions.map(({ service, message }) => forPush(withService(service, message)))
    const approver = APPROVERS.findLast((rank) => questions.some((each) => each.approver === rank))
    // The client reports the first refusal with its place in the file.
    const isFirstRefusal = failure && failure === failures[0] && ofServices.length === 0
    this.result = undefined
    if (failure && failures.every(({ code }) => code === 'P2P_DEPLOY_BUSY'))
      this.result = { state: 'interrupted', message: failure.message }
    else if (open.length > 0 && !isFirstRefusal)
      this.result = { state: 'failed', message: failure?.message ?? reasons.join('. ') }
    await this.#needs.save({
      digest,
      questions,
      approval: approver && { approver, reasons },
      comparison: approver && open.length > 0 && plan.comparison ? boundedComparison(plan.comparison) : undefined,
      warnings: bounded(this.#warningsOf(plan)),
      missingSecrets: bounded(failures.flatMap(({ secret }) => secret ?? [])),
    })
    const unconfirmed =
      open.length > 0 && !failure ? [{ code: 'NEEDS_APPROVAL', message: 'the push needs approval' }] : []
    return { ...result, plan: { ...plan, refusals: [...plan.refusals, ...unconfirmed] } }
  }

  #warningsOf({ services, unlisted, warnings }: ProjectPlan): string[] {
    // Later output repeats the plan.
    this.#clientWarnings ??= this.#needs.lines().flatMap((line) => /^\s*warning: (.+)/i.exec(line)?.[1] ?? [])
    return [
      ...unlisted.map((service) => `${service} left the file, so a successful deploy removes it and keeps its data`),
      ...warnings,
      ...services.flatMap((each) => each.warnings.map((text) => withService(each.service, text))),
      ...this.#clientWarnings,
    ].map(forPush)
  }
}

/** Identifies what a commit asks of its project: bundles, settings and hosts, wherever in the repository they come from. */
function digestOf({ services, isComplete }: ProjectRequest, commit: string): string {
  // The client copies these settings of a Compose service from what runs.
  const copied = isComplete ? {} : { granted: undefined, placement: undefined, deadlineMs: undefined }
  const asked = services.map((each) => ({ ...each, request: { ...each.request, ...copied } }))
  // Otherwise `{git:commit}` would make every commit a change.
  return hash('sha256', JSON.stringify(asked).replaceAll(commit, ''))
}

function draftQuestion({ project, services }: ProjectPlan): PushQuestion {
  const groups = Map.groupBy(
    services.filter(({ changes }) => changes.length > 0),
    ({ fromVersion }) => (fromVersion === undefined ? 'adds' : 'changes'),
  )
  const changed = Array.from(groups, ([verb, plans]) => `${verb} ${plans.map(({ service }) => service).join(', ')}`)
  const message = `${project} has a new project file, which ${changed.join(', and ') || 'adds and changes no service'}`
  return { service: project, message: cutText(message, CHARACTERS_MAX), approver: 'member' }
}

/** Lists what another file would take away. The author of a repository's first file may never have seen the stored one. */
function lossQuestions({ services, unlisted }: ProjectPlan): PushQuestion[] {
  const question = (service: string, text: string): PushQuestion => ({
    service,
    message: cutText(`${service} ${text}`, CHARACTERS_MAX),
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

function confirmationsOf({ service, confirmations = [] }: DeployPlan, only?: 'EMPTY_VOLUMES'): PushQuestion[] {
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
function failuresOf(plan: DeployPlan): DeployPlan['refusals'] {
  const asked = confirmationsOf(plan, 'EMPTY_VOLUMES').length > 0 ? ['EMPTY_DATA', 'NO_PLACE'] : []
  return plan.refusals
    .filter(({ code, approver }) => !approver && !asked.includes(code))
    .map((each) => ({ ...each, message: withService(plan.service, each.message) }))
}

function backupQuestions({ backups = [] }: ProjectPlan): PushQuestion[] {
  return backups.map(({ name, settings }) => ({
    service: name,
    message: settings ? `its backup settings become ${JSON.stringify(settings)}` : 'its backups end',
    approver: 'admin',
  }))
}

export function withService(service: string, text: string): string {
  return text.startsWith(service) ? text : `${service}: ${text}`
}

function bounded(texts: readonly string[]): string[] | undefined {
  return texts.length > 0
    ? [...new Set(texts)].slice(0, ITEMS_MAX).map((text) => cutText(text, CHARACTERS_MAX))
    : undefined
}
