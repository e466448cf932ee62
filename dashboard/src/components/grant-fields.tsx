import { Checkbox, NativeSelect } from '@mantine/core'
import { type Grant, USER_ROLES, type UserRole } from '../../../src/base/cluster/identity.ts'
import { useShownProjects } from '../live/use-projects.ts'

interface Props {
  grant: Grant
  onChange: (grant: Grant) => void
}

export function RoleField({ grant, onChange }: Props) {
  const choose = (role: UserRole): void => onChange(role === 'admin' ? { role } : { ...grant, role })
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
export function ProjectFields({ grant: { role, projects, views = [] }, onChange }: Props) {
  const known = useShownProjects().projects.flatMap(({ name, preview }) => (preview ? [] : name))
  const names = [...new Set([...known, ...(projects ?? []), ...views])].sort()
  if (role === 'admin' || names.length === 0) return null
  const choose = (name: string, chosen: string): void => {
    const [own, viewed] = [(projects ?? []).filter((each) => each !== name), views.filter((each) => each !== name)]
    if (chosen !== '') (chosen === role && name !== '*' ? own : viewed).push(name)
    onChange({ role, projects: own, ...(viewed.length > 0 && { views: viewed }) })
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
                ...(role === 'operator' && name !== '*' ? [role] : []),
              ]}
              value={projects.includes(name) ? role : views.includes(name) ? 'viewer' : ''}
              onChange={(event) => choose(name, event.currentTarget.value)}
            />
          ))}
        </div>
      )}
      {projects?.length === 0 && <p className="muted">Choose “{role}” for at least one project.</p>}
    </>
  )
}
