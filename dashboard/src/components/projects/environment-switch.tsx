import { useNavigate } from '@tanstack/react-router'
import type { ShownProject } from '../../live/use-projects.ts'
import { escapeInvisible } from '../visible-text.ts'

/** Opens the same tab of another environment or preview. Renders nothing if there is no other. */
export function EnvironmentSwitch({
  current,
  main,
  family,
}: {
  current: string
  main: string
  family: readonly ShownProject[]
}) {
  const navigate = useNavigate()
  if (family.length < 2) return null
  const groups = Object.groupBy(family, ({ preview }) => (preview ? 'Previews' : 'Environments'))
  return (
    <select
      className="field"
      aria-label="Environment"
      value={current}
      onChange={(event) => void navigate({ to: '.', params: { project: event.currentTarget.value } })}
    >
      {Object.entries(groups).map(([label, members]) => (
        <optgroup key={label} label={label}>
          {members.map(({ name, preview }) => (
            <option key={name} value={name}>
              {escapeInvisible(
                preview?.branch ?? preview?.name ?? (name === main ? 'production' : name.replace(`${main}-`, '')),
              )}
            </option>
          ))}
        </optgroup>
      ))}
    </select>
  )
}
