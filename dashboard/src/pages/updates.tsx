import { versionText } from '../../../src/deploy/contract/deployment.ts'
import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import type { ApiDeploymentStatus, ApiLiveNode, ApiRollout } from '../../../src/api/types.ts'
import { callMethod, messageOf } from '../api/http.ts'
import { PageHeader } from '../components/page-header.tsx'
import { CopyButton } from '../components/copy-button.tsx'
import { DataTable } from '../components/data-table.tsx'
import { DeployButton, useArtifacts } from '../components/deploy/deploy.tsx'
import { Empty, ErrorMessage } from '../components/empty.tsx'
import { bytes, formatCount, shortDigest } from '../components/format.ts'
import { PageLoading } from '../components/loading.tsx'
import { NewDeployButton } from '../components/deploy/new-deploy-button.tsx'
import { RolloutProgress, RolloutState } from '../components/deploy/rollout.tsx'
import { Facts, Section } from '../components/section.tsx'
import { Mark } from '../components/state.tsx'
import { Ago } from '../components/time.tsx'
import { actorName, escapeInvisible } from '../components/visible-text.ts'
import { useDeployments } from '../live/use-deployments.ts'
import { useCluster } from '../live/use-live.ts'
import { FirstDeployHint } from '../components/deploy/first-deploy-hint.tsx'

/** Updates page: rollouts and available versions of services and of P2P Core. */
export function UpdatesPage() {
  const isLoaded = useCluster((view) => view.isLoaded)
  const deployments = useDeployments()
  const upgrade = useUpgrade()
  if (!isLoaded || deployments.isPending) return <PageLoading />
  const rows = deployments.data ?? []
  const running = rows.filter(({ rollout }) => rollout?.state === 'running')
  const isUpgrading = upgrade.data?.state === 'running'
  return (
    <>
      <PageHeader title="Updates" action={<NewDeployButton />}>
        {deployments.error && rows.length > 0 && <ErrorMessage>{messageOf(deployments.error)}</ErrorMessage>}
      </PageHeader>
      <div className="page">
        {(running.length > 0 || isUpgrading) && (
          <Section title="In progress">
            {upgrade.data && isUpgrading && <RolloutProgress rollout={upgrade.data} what="P2P Core" />}
            {running.map(
              ({ deployment, rollout }) =>
                rollout && (
                  <RolloutProgress
                    key={deployment.service}
                    rollout={rollout}
                    what={escapeInvisible(deployment.service)}
                  />
                ),
            )}
          </Section>
        )}
        <Deployments />
        <ReleaseStatus upgrade={upgrade.data ?? undefined} />
        <Bundles deployments={rows} />
      </div>
    </>
  )
}

const UPGRADE_EVERY_MS = 3_000

/** Fetches the latest P2P Core upgrade, or null if there has been none. */
function useUpgrade() {
  return useQuery({
    queryKey: ['upgrade'],
    queryFn: async () => {
      return (await callMethod<ApiRollout | null>('local', 'upgrades/get_upgrade', {})).result ?? null
    },
    refetchInterval: ({ state }) => (state.data?.state === 'running' ? UPGRADE_EVERY_MS : false),
  })
}

function Deployments() {
  const query = useDeployments()
  const rows = query.data ?? []
  return (
    <Section title="Deployed services" note={`${rows.length}`}>
      <DataTable
        label="Deployed services"
        rows={rows}
        keyOf={({ deployment }) => deployment.service}
        empty={
          <Empty title="No deployments yet" query={query}>
            <FirstDeployHint />
          </Empty>
        }
        columns={[
          {
            title: 'Service',
            cell: ({ deployment: { service } }) => (
              <Link to="/services/$service" params={{ service }} className="name">
                {escapeInvisible(service)}
              </Link>
            ),
            sortBy: ({ deployment }) => deployment.service,
          },
          {
            title: 'Version',
            cell: ({ deployment }) => <span className="mono">{escapeInvisible(versionText(deployment.version))}</span>,
          },
          {
            title: 'Last rollout',
            cell: ({ rollout }) =>
              rollout ? <RolloutState state={rollout.state} /> : <span className="muted">–</span>,
            sortBy: ({ rollout }) => rollout?.state ?? '',
          },
          {
            title: 'Deployed',
            kind: 'num wide',
            cell: ({ deployment }) => <Ago at={deployment.at_ms} />,
            sortBy: ({ deployment }) => deployment.at_ms,
          },
          { title: 'By', kind: 'wide', cell: ({ deployment }) => actorName(deployment.by) },
          {
            title: 'Reason',
            kind: 'wide grow',
            cell: ({ deployment, rollout }) => {
              const text = escapeInvisible(rollout?.reason ?? deployment.reason)
              return <span title={text}>{text}</span>
            },
          },
          {
            title: '',
            kind: 'num',
            cell: (status) => <DeployButton service={status.deployment.service} status={status} appearance="link" />,
          },
        ]}
      />
    </Section>
  )
}

/** Shows which P2P Core release each node runs. */
function ReleaseStatus({ upgrade }: { upgrade: ApiRollout | undefined }) {
  const nodes = useCluster((view) => view.nodes).filter(({ status }) => status !== 'left')
  const versions = versionsOf(nodes)
  return (
    <Section title="P2P Core version">
      <div className="form">
        <Facts
          facts={versions.map(([version, members]) => [
            version,
            <>
              <Mark tone={versions.length === 1 ? 'ok' : 'warn'} /> {formatCount(members.length, 'node')}
              {versions.length > 1 && (
                <span className="muted">: {members.map(({ node_id: id }) => id).join(', ')}</span>
              )}
            </>,
          ])}
        />
        {upgrade && upgrade.state !== 'running' && (
          <p>
            <RolloutState state={upgrade.state} /> {escapeInvisible(upgrade.to_version)}{' '}
            {upgrade.ended_at_ms !== undefined && (
              <span className="muted">
                <Ago at={upgrade.ended_at_ms} />
              </span>
            )}
            {upgrade.reason !== undefined && <span className="bad wrap">: {escapeInvisible(upgrade.reason)}</span>}
          </p>
        )}
        <p className="muted">
          To upgrade, an admin runs <code>p2p upgrade p2p-core-VERSION.tgz</code>. One canary node is upgraded first,
          then the others one at a time, with coordinators last. A failed upgrade is rolled back automatically.
        </p>
      </div>
    </Section>
  )
}

function versionsOf(nodes: ApiLiveNode[]): [version: string, nodes: ApiLiveNode[]][] {
  const byVersion = new Map<string, ApiLiveNode[]>()
  for (const node of nodes) {
    const { version } = node.metadata
    byVersion.set(version, [...(byVersion.get(version) ?? []), node])
  }
  return [...byVersion].sort(([a], [b]) => b.localeCompare(a, 'en', { numeric: true }))
}

/** Lists every deployable version, including the versions of services that have been removed. */
function Bundles({ deployments }: { deployments: ApiDeploymentStatus[] }) {
  const artifacts = useArtifacts()
  const rows = artifacts.data ?? []
  if (rows.length === 0) return null
  const statusOf = (service: string) => deployments.find(({ deployment }) => deployment.service === service)
  return (
    <Section title="Stored versions" note={`${rows.length}`}>
      <DataTable
        label="Stored versions"
        rows={rows}
        keyOf={({ digest }) => digest}
        empty={null}
        columns={[
          {
            title: 'Service',
            cell: ({ service }) => <span className="name">{escapeInvisible(service)}</span>,
            sortBy: ({ service }) => service,
          },
          { title: 'Version', cell: ({ version }) => <span className="mono">{escapeInvisible(version)}</span> },
          {
            title: 'Status',
            cell: ({ service, digest }) => (
              <span className="muted">{statusOf(service)?.deployment.artifact === digest ? 'current' : '–'}</span>
            ),
          },
          { title: 'Size', kind: 'num wide', cell: (row) => bytes(row.size_bytes), sortBy: (row) => row.size_bytes },
          {
            title: 'Uploaded',
            kind: 'num wide',
            cell: (row) => <Ago at={row.stored_at_ms} />,
            sortBy: (row) => row.stored_at_ms,
          },
          {
            title: 'SHA-256',
            kind: 'wide grow',
            cell: ({ digest }) => (
              <span title={digest}>
                <span className="mono muted">{shortDigest(digest)}</span> <CopyButton text={digest} />
              </span>
            ),
          },
          {
            title: '',
            kind: 'num',
            cell: ({ service }) =>
              !statusOf(service) && service !== 'p2p-core' && <DeployButton service={service} appearance="link" />,
          },
        ]}
      />
    </Section>
  )
}
