import { CopyButton } from '../copy-button.tsx'
import { Section } from '../section.tsx'
import { escapeInvisible } from '../visible-text.ts'
import type { CreatedProject } from './template-form.tsx'

/** @param isDraft a draft shows the notes beside its file */
export function GeneratedPasswords({ created, isDraft }: { created: CreatedProject; isDraft: boolean }) {
  const { passwords, reused } = created
  const notes = isDraft ? [] : (created.notes ?? [])
  const entries = Object.entries(passwords)
  if (entries.length + reused.length + notes.length === 0) return null
  return (
    <Section
      title="First sign-in"
      note={entries.length > 0 ? 'Copy the passwords now: this page shows them only once.' : undefined}
    >
      {entries.map(([name, value]) => (
        <p key={name} className="wrap">
          {name}: <code>{value}</code> <CopyButton text={value} />
        </p>
      ))}
      {notes.map((note) => (
        <p key={note} className="wrap">
          {escapeInvisible(note)}
        </p>
      ))}
      {reused.length > 0 && (
        <p className="wrap">These secrets existed already, and keep their values: {reused.join(', ')}.</p>
      )}
    </Section>
  )
}
