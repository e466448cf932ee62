import { versionText } from '../../../../src/deploy/contract/deployment.ts'
import { commitText } from '../../../../src/deploy/contract/source.ts'
import type { ApiDeploymentHistoryEntry, ApiDeploymentStatus } from '../../../../src/api/types.ts'
import { DataTable } from '../data-table.tsx'
import { DeployButton } from './deploy.tsx'
import { reasonSentence } from '../alerts/reason.ts'
import { RolloutState } from './rollout.tsx'
import { Section } from '../section.tsx'
import { State } from '../state.tsx'
import { ShortTime } from '../time.tsx'
import { actorName, escapeInvisible } from '../visible-text.ts'

const COMMIT_COLUMN = {
  title: 'Commit',
  cell: ({ deployment: { source } }: ApiDeploymentHistoryEntry) => (
    <span title={source?.commit}>{commitText(source)}</span>
  ),
}

/** Every deploy, restart and change of a service, newest first. */
export function VersionHistory(props: {
  service: string
  history: readonly ApiDeploymentHistoryEntry[]
  status: ApiDeploymentStatus
}) {
  const { service, history, status } = props
  return (
    <Section title="Version history">
      <DataTable
        label="Version history"
        rows={history}
        keyOf={({ deployment }) => String(deployment.generation)}
        empty={null}
        columns={[
          {
            title: 'Version',
            cell: ({ deployment }) => <span className="name">{escapeInvisible(versionText(deployment.version))}</span>,
          },
          ...(history.some(({ deployment }) => deployment.source?.commit) ? [COMMIT_COLUMN] : []),
          {
            title: 'Status',
            cell: ({ state, failed_trial: failure }) =>
              failure ? <State word="failed its trial" tone="bad" /> : <RolloutState state={state} />,
          },
          { title: 'Deployed', cell: ({ deployment }) => <ShortTime at={deployment.at_ms} /> },
          { title: 'By', kind: 'wide', cell: ({ deployment }) => actorName(deployment.by) },
          {
            title: 'Reason',
            kind: 'wide grow',
            cell: ({ deployment, reason }) => {
              const text = escapeInvisible(reason === undefined ? deployment.reason : reasonSentence(reason))
              return <span title={text}>{text}</span>
            },
          },
          {
            title: '',
            kind: 'num wide',
            cell: ({ deployment }) =>
              // A project returns to earlier code by its revisions.
              deployment.artifact === status.deployment.artifact || status.deployment.project !== undefined ? (
                deployment.generation === status.deployment.generation && <span className="muted">current</span>
              ) : (
                <DeployButton
                  service={service}
                  status={status}
                  artifact={deployment.artifact}
                  text="Redeploy…"
                  appearance="link"
                />
              ),
          },
        ]}
      />
    </Section>
  )
}
