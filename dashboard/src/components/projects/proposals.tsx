import { useQueryClient } from '@tanstack/react-query'
import type { ApiProposal } from '../../../../src/api/types.ts'
import { APPROVER_TEXTS } from '../../../../src/pushes/contract/push-text.ts'
import { call } from '../../api/http.ts'
import { useOpenProject } from '../../live/use-open-project.ts'
import { ConfirmButton } from '../confirm-button.tsx'
import { Section } from '../section.tsx'
import { State } from '../state.tsx'
import { Ago } from '../time.tsx'
import { actorName, escapeInvisible } from '../visible-text.ts'
import { PlanView } from '../deploy/plan-view.tsx'

const PAGE_TONES = { works: 'ok', warning: 'warn', fails: 'bad' } as const

/** Lists what agents have proposed for the open project. Renders nothing if there is no proposal. */
export function Proposals() {
  const { project, isOperator } = useOpenProject()
  if (project.proposals.length === 0) return null
  return (
    <Section title="Proposals">
      <div className="form">
        {project.proposals.map((proposal) => (
          // The key closes the dialog when another proposal replaces the one that it shows.
          <div key={proposal.id} className="wrap">
            <b>{titleOf(proposal)}</b>
            {proposal.reason !== undefined && `: ${escapeInvisible(proposal.reason)}`}
            <div className="addresses">
              {proposal.is_stale ? (
                <State word="stale: the project has changed" tone="off" />
              ) : (
                <State word="needs approval" tone="warn" />
              )}
              <span className="muted">
                <Ago at={proposal.at_ms} />
              </span>
              {isOperator && <Decision proposal={proposal} />}
            </div>
          </div>
        ))}
      </div>
    </Section>
  )
}

function titleOf({ by, rollback_to: revision }: ApiProposal): string {
  return `${revision === undefined ? 'Deploy' : `Rollback to revision ${revision}`} proposed by ${actorName(by)}`
}

function Decision({ proposal }: { proposal: ApiProposal }) {
  const queries = useQueryClient()
  const { project, id, approval, preview } = proposal
  const params = { project, id }
  const refresh = (): void => void queries.invalidateQueries()
  const notes = proposal.plan.services.flatMap(({ service, notes = [] }) => notes.map((text) => `${service}: ${text}`))
  return (
    <>
      {!proposal.is_stale && (
        <ConfirmButton
          text="Approve…"
          title={titleOf(proposal)}
          confirm="Approve and deploy"
          appearance="link"
          isWide
          perform={() => call('POST /api/proposals/{project}/{id}/approve', { params })}
          onDone={refresh}
        >
          <div className="form">
            <PlanView plan={proposal.plan} />
            <p>
              This needs the approval of {APPROVER_TEXTS[approval.approver]}. The code gets production's secrets and
              data.
            </p>
            {approval.reasons.map((reason) => (
              <p key={reason} className="note note-warn wrap">
                {escapeInvisible(reason)}
              </p>
            ))}
            {preview ? (
              <PreviewResult preview={preview} />
            ) : (
              proposal.rollback_to === undefined && (
                <p className="note note-warn">The agent has no preview of this code.</p>
              )
            )}
            {notes.length > 0 && (
              <details>
                <summary>Details</summary>
                {notes.map((text) => (
                  <p key={text} className="muted wrap">
                    {escapeInvisible(text)}
                  </p>
                ))}
              </details>
            )}
          </div>
        </ConfirmButton>
      )}
      <ConfirmButton
        text="Reject…"
        title="Reject the proposal"
        appearance="link"
        perform={() => call('DELETE /api/proposals/{project}/{id}', { params })}
        onDone={refresh}
      >
        The proposal is deleted, and {project} stays as it is.
      </ConfirmButton>
    </>
  )
}

function PreviewResult({ preview }: { preview: NonNullable<ApiProposal['preview']> }) {
  const { name, state, problem, pages } = preview
  return (
    <div className="wrap">
      <b>Latest preview: {name}</b>
      <p className="muted">
        Deployed <Ago at={preview.deployed_at_ms} />, from the same code. State: {state}.
        {pages.length === 0 && ' No page was checked.'}
      </p>
      {problem !== undefined && <p className="bad">{escapeInvisible(problem)}</p>}
      {pages.map(({ url, verdict, text }) => (
        <p key={url}>
          <State word={verdict} tone={PAGE_TONES[verdict]} /> {escapeInvisible(`${url} ${text}`)}
        </p>
      ))}
    </div>
  )
}
