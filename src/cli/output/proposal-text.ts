import type { ApiProposal } from '../../api/types.ts'
import { relativeTime } from '../../base/text/relative-time.ts'
import { actorName } from '../../base/text/actor-name.ts'
import { pageLines } from '../../deploy/contract/text/page-lines.ts'
import { type Format, plain } from '../../client/terminal/style.ts'
import { commitText } from '../../deploy/contract/source.ts'
import { APPROVER_TEXTS } from '../../pushes/contract/push-text.ts'
import { changesAnything, projectChangesText, remarkLines } from '../../deploy/contract/text/plan-text.ts'

function headline({ by, at_ms: atMs, rollback_to: revision }: ApiProposal, nowMs: number): string {
  const what = revision === undefined ? 'a deploy' : `a rollback to revision ${revision}`
  return `${actorName(by)} proposed ${what} ${relativeTime(atMs, nowMs)}`
}

/** Says in one line what is waiting, and how to decide it. */
export function proposalLine(proposal: ApiProposal, nowMs: number): string {
  const { project, id, approval } = proposal
  const next = proposal.is_stale
    ? `It is stale, because the project has changed. Remove it with: p2p repos reject ${project} --proposal ${id}`
    : `To go ahead, ${APPROVER_TEXTS[approval.approver]} runs: p2p repos approve ${project} --proposal ${id}`
  return `${plain(`${project}: ${headline(proposal, nowMs)}. ${next}`)}\n`
}

/** Shows everything that a user approves. */
export function proposalText(
  proposal: ApiProposal,
  nowMs: number,
  style: (format: Format, text: string) => string,
): string {
  const { id, plan, preview, reason, source, approval } = proposal
  const lines = (texts: readonly (string | false | undefined)[]): string =>
    texts.map((text) => (text ? `${plain(text)}\n` : '')).join('')
  const { commit } = source ?? {}
  return [
    lines([
      `Proposal ${id}: ${headline(proposal, nowMs)}`,
      reason && `The agent's reason: ${reason}`,
      commit && `The agent's checkout: ${commitText({ ...source, commit })}`,
    ]),
    projectChangesText({ ...plan, services: plan.services.filter(changesAnything) }, style),
    ...remarkLines({ ...plan, incompatible: [] }, style).map((line) => `${line}\n`),
    lines(
      preview
        ? [
            `Its latest preview, ${preview.name}, was deployed ${relativeTime(preview.deployed_at_ms, nowMs)}, ${preview.has_same_code ? 'from the same code' : 'perhaps from other code'}: ${[preview.state, ...preview.hosts].join(', ')}`,
            preview.problem,
          ]
        : [proposal.rollback_to === undefined && 'The agent has no preview of this code'],
    ),
    pageLines(preview ? [{ service: proposal.project, pages: { results: preview.pages, hints: [] } }] : [], style),
    lines(approval.reasons.map((text) => `You also approve: ${text}`)),
  ].join('')
}
