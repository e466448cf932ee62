import { useQueryClient } from '@tanstack/react-query'
import { call } from '../../api/http.ts'
import type { ShownProject } from '../../live/use-projects.ts'
import { useOwns } from '../../live/use-rights.ts'
import { ConfirmButton } from '../confirm-button.tsx'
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
  const isOwner = useOwns({ project })
  const isUnder = (name: string, prefixes: string[]): boolean =>
    prefixes.some((prefix) => name.startsWith(`${prefix}/`))
  const secrets = (query.data?.secrets ?? []).filter(
    ({ name, used_by: users }) =>
      isUnder(name, [project, `${project}-preview`, ...services]) || users.some((user) => services.includes(user)),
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
            cell: ({ name, used_by: users }) => (
              <>
                <SetSecretButton name={name} suppliedBy={isUnder(name, services) ? project : undefined} />{' '}
                {isOwner && users.length === 0 && <DeleteSecretButton name={name} />}
              </>
            ),
          },
        ]}
      />
    </Section>
  )
}

function DeleteSecretButton({ name }: { name: string }) {
  const queries = useQueryClient()
  return (
    <ConfirmButton
      text="Delete…"
      title={`Delete ${escapeInvisible(name)}`}
      appearance="link"
      isDangerous
      perform={() => call('DELETE /api/secrets/{name}', { params: { name } })}
      onDone={() => void queries.invalidateQueries({ queryKey: ['secrets'] })}
    >
      Its values are deleted for good. A build, an earlier revision or a backup that needs it can no longer use it.
    </ConfirmButton>
  )
}
