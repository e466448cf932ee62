import { Checkbox, NativeSelect } from '@mantine/core'
import { type Grant, grantOf, rolesOf, USER_ROLES, type UserRole } from '../../../src/base/cluster/identity.ts'
import { useShownProjects } from '../live/use-projects.ts'

interface Props {
  grant: Grant
  onChange: (grant: Grant) => void
}

export function RoleField({ grant, onChange }: Props) {
  const choose = (role: UserRole): void => onChange(role === 'admin' ? { role } : grantOf({ ...grant, role }))
  return (
    <NativeSelect
      label="Role"
      data={USER_ROLES}
      value={grant.role}
      onChange={(event) => choose(event.currentTarget.value as UserRole)}
    />
  )
}

/** Chooses the projects of a member, and the role in each. */
export function ProjectFields({ grant, onChange }: Props) {
  const { role, projects, views = [], owns = [], creates } = grant
  const known = useShownProjects().projects.flatMap(({ name, preview }) => (preview ? [] : name))
  const names = [...new Set([...known, ...(projects ?? []), ...views])].sort()
  if (role === 'admin' || (names.length === 0 && role === 'viewer')) return null
  const choose = (name: string, chosen: string): void => {
    const own = (projects ?? []).filter((each) => each !== name)
    const viewed = views.filter((each) => each !== name)
    if (chosen !== '') ((chosen === role || chosen === 'owner') && name !== '*' ? own : viewed).push(name)
    const owned = [...owns.filter((each) => each !== name), ...(chosen === 'owner' ? [name] : [])]
    onChange(grantOf({ role, projects: own, owns: owned, creates, ...(viewed.length > 0 && { views: viewed }) }))
  }
  return (
    <>
      <Checkbox
        label="Only in some projects"
        checked={projects !== undefined}
        onChange={() => onChange(projects ? { role } : { role, projects: [] })}
      />
      {projects && (
        <div className="form-row">
          {names.map((name) => (
            <NativeSelect
              key={name}
              label={name === '*' ? 'All others' : name}
              data={[
                { value: '', label: 'no access' },
                'viewer',
                ...(role === 'operator' && name !== '*' ? [role, 'owner'] : []),
              ]}
              value={rolesOf(grant).get(name) ?? ''}
              onChange={(event) => choose(name, event.currentTarget.value)}
            />
          ))}
        </div>
      )}
      {projects && role === 'operator' && (
        <Checkbox
          label="May create projects, and owns them"
          checked={creates === true}
          onChange={() => onChange(grantOf({ ...grant, creates: creates ? undefined : true }))}
        />
      )}
      {projects?.length === 0 && !creates && <p className="muted">Choose “{role}” for at least one project.</p>}
    </>
  )
}
