import type { ApiDeploymentStatus } from '../../../../src/api/types.ts'
import { SetSecretButton } from './set-secret-button.tsx'
import { Variables } from './variables.tsx'
import { CopyButton } from '../copy-button.tsx'
import { DataTable } from '../data-table.tsx'
import { Empty } from '../empty.tsx'
import { Facts, Section } from '../section.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { useMayOperate } from '../../live/use-rights.ts'

/** The variables, configuration, secret names, permissions and placement of a deployed service. */
export function ServiceSettings({ deployment }: Pick<ApiDeploymentStatus, 'deployment'>) {
  const { config, secrets, granted, placement, reserve, count, job, artifact, service, project } = deployment
  const settings = Object.entries(config ?? {})
  const names = Object.entries(secrets ?? {})
  const labels = Object.entries(placement?.labels ?? {})
  const change = `p2p deploy ./${service} --config settings.yaml`
  const editFile = `edit the file of the project ${escapeInvisible(project ?? '')} and deploy it`
  const isOperator = useMayOperate({ service })
  return (
    <>
      <Variables deployment={deployment} />
      <Section title="Configuration" note={`${settings.length}`}>
        <DataTable
          label="Configuration"
          className="table-settings"
          rows={settings}
          keyOf={([name]) => name}
          empty={<Empty title="No configuration" />}
          columns={[
            { title: 'Name', cell: ([name]) => <span className="name">{escapeInvisible(name)}</span> },
            {
              title: 'Value',
              kind: 'grow',
              cell: ([, value]) => (
                <span className="mono">
                  {escapeInvisible(typeof value === 'string' ? value : JSON.stringify(value))}
                </span>
              ),
            },
          ]}
        />
        <p className="muted">
          {project === undefined ? (
            <>
              To change the configuration, redeploy: <code>{change}</code> <CopyButton text={change} />
            </>
          ) : (
            `To change the configuration, ${editFile}.`
          )}
        </p>
      </Section>
      <Section title="Secrets" note={`${names.length}`}>
        <DataTable
          label="Secrets"
          className="table-settings"
          rows={names}
          keyOf={([name]) => name}
          empty={<Empty title="No secrets" />}
          columns={[
            { title: 'Name in service', cell: ([name]) => <span className="name">{escapeInvisible(name)}</span> },
            { title: 'Cluster secret', kind: 'grow', cell: ([, secret]) => escapeInvisible(secret) },
            {
              title: '',
              kind: 'num',
              cell: ([, secret]) =>
                isOperator && (
                  <SetSecretButton name={secret} suppliedBy={secret.startsWith(`${service}/`) ? project : undefined} />
                ),
            },
          ]}
        />
        <p className="muted">
          Secret values are never shown. To give the service another secret,{' '}
          {project === undefined ? (
            <>
              redeploy it with <code>--secret NAME=secret</code>
            </>
          ) : (
            editFile
          )}
          .
        </p>
      </Section>
      <Section title="Permissions and placement">
        <Facts
          facts={[
            ['Permissions', permissionsText(granted)],
            ['Instances', count === 'every' ? 'one on every eligible node' : count],
            [
              'Nodes',
              labels.length > 0
                ? labels.map(([key, value]) => `${escapeInvisible(key)}=${escapeInvisible(value)}`).join(', ')
                : 'any',
            ],
            ['Reserved', reserveText(reserve)],
            ...(job?.kind === 'cron'
              ? [
                  ['Schedule', `${escapeInvisible(job.schedule)}, ${escapeInvisible(job.time_zone)}`] as [
                    string,
                    string,
                  ],
                ]
              : []),
            [
              'Bundle',
              <>
                <span className="mono">{artifact.slice(0, 12)}…</span> <CopyButton text={artifact} />
              </>,
            ],
          ]}
        />
      </Section>
    </>
  )
}

function permissionsText(granted: ApiDeploymentStatus['deployment']['granted'] | undefined): string {
  const words = [
    ...(granted?.net ? ['network'] : []),
    ...(granted?.child_process ? ['child processes'] : []),
    ...(granted?.privileges ?? []).map(escapeInvisible),
    ...(granted?.read ?? []).map((path) => `read ${escapeInvisible(path)}`),
    ...(granted?.write ?? []).map((path) => `write ${escapeInvisible(path)}`),
  ]
  return words.join(', ') || 'its own directory only'
}

function reserveText(reserve: ApiDeploymentStatus['deployment']['reserve'] | undefined): string {
  const { memory_mb: memory = 0, cpus = 0 } = reserve ?? {}
  return [...(memory > 0 ? [`${memory} MB of memory`] : []), ...(cpus > 0 ? [`${cpus} CPUs`] : [])].join(', ') || 'none'
}
