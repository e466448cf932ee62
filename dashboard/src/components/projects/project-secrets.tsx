import type { ShownProject } from '../../live/use-projects.ts'
import { DataTable } from '../data-table.tsx'
import { Empty } from '../empty.tsx'
import { Section } from '../section.tsx'
import { SetSecretButton, useSecrets } from '../services/set-secret-button.tsx'
import { Ago } from '../time.tsx'
import { actorName, escapeInvisible } from '../visible-text.ts'

/** The secrets of a project and those that its previews share, apart from the `listed` ones. For operators. */
export function ProjectSecrets({
  project: { name: project, services },
  listed,
}: {
  project: ShownProject
  listed: string[]
}) {
  const query = useSecrets()
  const isUnder = (name: string, prefixes: string[]): boolean =>
    prefixes.some((prefix) => name.startsWith(`${prefix}/`))
  const secrets = (query.data?.secrets ?? []).filter(
    ({ name, used_by: users }) =>
      isUnder(name, [project, `${project}-preview`]) || users.some((user) => services.includes(user)),
  )
  return (
    <Section title="Other secrets" actions={<SetSecretButton name={`${project}/`} isNew />}>
      <DataTable
        label="Secrets"
        rows={secrets.filter(({ name }) => !listed.includes(name))}
        keyOf={({ name }) => name}
        empty={<Empty title="No other secrets" query={query} />}
        columns={[
          { title: 'Name', kind: 'grow', cell: ({ name }) => <span className="name">{escapeInvisible(name)}</span> },
          {
            title: 'Used by',
            kind: 'wide',
            cell: ({ used_by: users }) => users.join(', ') || <span className="muted">no service</span>,
          },
          { title: 'Changed', kind: 'wide', cell: ({ updated_at_ms: atMs }) => <Ago at={atMs} /> },
          { title: 'By', kind: 'widest', cell: ({ by }) => actorName(by) },
          {
            title: '',
            kind: 'num',
            cell: ({ name }) => (
              <SetSecretButton name={name} suppliedBy={isUnder(name, services) ? project : undefined} />
            ),
          },
        ]}
      />
    </Section>
  )
}
