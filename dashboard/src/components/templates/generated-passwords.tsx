import { CopyButton } from '../copy-button.tsx'
import { Section } from '../section.tsx'
import type { CreatedProject } from './template-form.tsx'

export function GeneratedPasswords({ created: { passwords, reused } }: { created: CreatedProject }) {
  const entries = Object.entries(passwords)
  if (entries.length + reused.length === 0) return null
  return (
    <Section title="Passwords" note={entries.length > 0 ? 'Copy them now: this page shows them only once.' : undefined}>
      {entries.map(([name, value]) => (
        <p key={name} className="wrap">
          {name}: <code>{value}</code> <CopyButton text={value} />
        </p>
      ))}
      {reused.length > 0 && (
        <p className="wrap">These secrets existed already, and keep their values: {reused.join(', ')}.</p>
      )}
    </Section>
  )
}
