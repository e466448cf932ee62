/* Decides what each warning, question and refusal of a deploy means for a push. See docs/adr/0060-pushes.md. */
import { hash } from 'node:crypto'
import { toCamelCase } from '../../../base/json/field-names.ts'
import { cutText } from '../../../base/text/cut-text.ts'
import { APPROVERS } from '../../../deploy/contract/deployment-schemas.ts'
import type { DeployPlan } from '../../../deploy/contract/deployment.ts'
import type { ProjectPlan, ProjectRequest } from '../../../deploy/contract/project.ts'
import { locatedRefusal } from '../../../deploy/contract/text/located-refusal.ts'
import { parseGrants } from '../../../service/contract/grant-words.ts'
import type { PlannedPush, PushAccount } from '../../contract/push-account.ts'
import type { PackedPush } from '../../contract/push-result.ts'
import { forPush } from '../../contract/push-text.ts'
import { boundedComparison } from '../../plan/bounded-comparison.ts'
import type { AttemptResult, Push, PushQuestion } from '../../plan/pushes.ts'
import {
  backupQuestions,
  confirmationsOf,
  draftQuestion,
  failuresOf,
  lossQuestions,
  QUESTION_CHARACTERS_MAX,
  questionsOf,
  withdrawnFileQuestion,
  withService,
} from '../../plan/questions.ts'

/** Keeps a push within one value of the store. Further questions are asked after the first ones have been approved. */
const ITEMS_MAX = 16

type Refusal = DeployPlan['refusals'][number]

export interface ReviewInput extends Pick<PackedPush, 'warnings' | 'places'> {
  request: ProjectRequest
  approved: readonly PushQuestion[]
  /** Set if the push plans a draft, or a commit's own file in place of the stored one. */
  fileChange?: 'draft' | 'takeover' | undefined
  /** The revision that deployed the stored file, if a rollback has withdrawn it. */
  withdrawnRevision?: number | undefined
}

export interface PushReview {
  planned: PlannedPush
  /** The plan, with the place in the file before each refusal. */
  shownPlan: ProjectPlan
  findings: Pick<Push, 'warnings' | 'approval' | 'comparison' | 'questions' | 'missingSecrets'>
  /** Set if the push must not be deployed. */
  rejection: AttemptResult | undefined
}

/** Plans a push, and decides whether it proceeds, waits for approval or fails. Changes nothing. */
export async function reviewPush(planner: PushAccount['plan'], input: ReviewInput): Promise<PushReview> {
  const { planned, ofBackups } = await planWithApprovals(planner, input)
  const { plan } = planned
  const isDraft = input.fileChange === 'draft'

  const shownPlan = { ...plan, services: plan.services.map((each) => withPlaces(each, input.places)) }
  const failures = [...plan.refusals, ...shownPlan.services.flatMap(failuresOf)]
  // The user sets a draft's missing secrets while approving it.
  const blocking = failures.filter(({ secret }) => !isDraft || secret === undefined)

  const open = [...openQuestions(plan, input), ...(isDraft ? ofBackups : [])]
  const isHeld = blocking.length === 0 && open.length > 0
  const asked = isHeld ? open : ofBackups
  const questions = (blocking.length > 0 ? [] : asked)
    .filter(({ message }) => message.length <= QUESTION_CHARACTERS_MAX)
    .slice(0, ITEMS_MAX)

  const reasons = questions.map(({ service, message }) => forPush(withService(service, message)))
  const approver = APPROVERS.findLast((rank) => questions.some((each) => each.approver === rank))
  const findings = {
    questions,
    approval: approver && { approver, reasons },
    comparison: isHeld && plan.comparison ? boundedComparison(plan.comparison) : undefined,
    warnings: bounded([...warningsOf(plan), ...input.warnings].map(forPush)),
    missingSecrets: bounded(failures.flatMap(({ secret }) => secret ?? [])),
  }

  const held: AttemptResult = { state: 'failed', message: reasons.join('. ') || open[0]?.message }
  return { planned, shownPlan, findings, rejection: isHeld ? held : rejectionFor(blocking) }
}

/** @returns the plan that the push would deploy, and the questions about backups that nobody has approved */
async function planWithApprovals(
  planner: PushAccount['plan'],
  { request, approved, fileChange }: ReviewInput,
): Promise<{ planned: PlannedPush; ofBackups: PushQuestion[] }> {
  let planned = await planner({ ...request, push: { approved, setsBackups: !request.preview } })

  // A Compose file has no grants, so the push asks for what it needs. The next plan says whether that needs approval.
  const lacksGrants = planned.plan.services.some(({ refusals }) => refusals.some(({ grant }) => grant))
  if (lacksGrants && !request.isComplete) planned = await planner(withNeededGrants(planned))

  // Backup settings wait for an admin, but the rest of the commit does not.
  let ofBackups = except(backupQuestions(planned.plan), approved)
  if (ofBackups.length > 0 && fileChange !== 'draft') {
    planned = await planner({ ...planned.request, push: { approved, setsBackups: false } })
    ofBackups = except(ofBackups, backupQuestions(planned.plan))
  }

  const emptied = planned.plan.services.flatMap((each) => confirmationsOf(each, 'EMPTY_VOLUMES'))
  if (emptied.length > 0 && except(emptied, approved).length === 0)
    planned = await planner({ ...planned.request, emptyVolumes: true })

  return { planned, ofBackups }
}

function withNeededGrants({ request, plan }: PlannedPush): ProjectRequest {
  const services = request.services.map((wanted) => {
    const { refusals = [] } = plan.services.find(({ service }) => service === wanted.service) ?? {}
    const words = refusals.find(({ grant }) => grant)?.grant
    if (!words) return wanted

    return { ...wanted, request: { ...wanted.request, granted: toCamelCase(parseGrants(words).granted) } }
  })
  return { ...request, services }
}

function openQuestions(plan: ProjectPlan, { approved, fileChange, withdrawnRevision }: ReviewInput): PushQuestion[] {
  const questions = [
    ...(withdrawnRevision === undefined ? [] : [withdrawnFileQuestion(plan.project, withdrawnRevision)]),
    ...(fileChange ? lossQuestions(plan) : []),
    ...plan.services.flatMap(questionsOf),
  ]
  const open = except(questions, approved)
  return fileChange === 'draft' ? [draftQuestion(plan), ...open] : open
}

function except(questions: readonly PushQuestion[], others: readonly PushQuestion[]): PushQuestion[] {
  return questions.filter(
    ({ service, message }) => !others.some((other) => other.service === service && other.message === message),
  )
}

/** Without places, as in a Compose file, a refusal names its service instead. */
function withPlaces(plan: DeployPlan, places: PackedPush['places']): DeployPlan {
  const own = places.find(({ service }) => service === plan.service)
  const refusals = plan.refusals.map((refusal) => {
    if (!own) return { ...refusal, message: withService(plan.service, refusal.message) }
    return locatedRefusal(refusal, (key) => own.keys.find((each) => each.key === key)?.place ?? own.place)
  })
  return { ...plan, refusals }
}

function rejectionFor(failures: readonly Refusal[]): AttemptResult | undefined {
  // While someone else changes the project, the other refusals may pass too.
  const busy = failures.find(({ code }) => code === 'P2P_DEPLOY_BUSY')
  if (busy) return { state: 'interrupted', message: busy.message }

  const [first] = failures
  return first && { state: 'failed', message: first.message }
}

function warningsOf({ services, unlisted, warnings, comparison = [] }: ProjectPlan): string[] {
  return [
    ...comparison.flatMap(({ kind, takesBack }) => (kind === 'code' && takesBack ? takesBack : [])),
    ...unlisted.map((service) => `${service} left the file, so a successful deploy removes it and keeps its data`),
    ...warnings,
    ...services.flatMap((each) => each.warnings.map((text) => withService(each.service, text))),
  ]
}

/** Identifies what a commit asks of its project: bundles, settings and hosts, wherever in the repository they come from. */
export function requestDigest({ services, isComplete, undo, tasks }: ProjectRequest, commit: string): string {
  // The client copies these settings of a Compose service from what runs.
  const copied = isComplete ? {} : { granted: undefined, placement: undefined, deadlineMs: undefined }
  const asked = services.map((each) => ({ ...each, request: { ...each.request, ...copied } }))
  // Otherwise `{git:commit}` would make every commit a change.
  return hash('sha256', JSON.stringify(asked).replaceAll(commit, '') + (undo ?? '') + (tasks ?? ''))
}

export function bounded(texts: readonly string[]): string[] | undefined {
  return texts.length > 0
    ? [...new Set(texts)].slice(0, ITEMS_MAX).map((text) => cutText(text, QUESTION_CHARACTERS_MAX))
    : undefined
}
