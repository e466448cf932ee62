import { TextInput } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { call } from '../../api/http.ts'
import { Dialog } from '../dialog.tsx'
import { Empty } from '../empty.tsx'
import { Section } from '../section.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { CatalogueButton } from './catalogue-button.tsx'
import { type CreatedProject, TemplateForm } from './template-form.tsx'
import './templates.css'

const SHOWN_MAX = 24

interface PickerProps {
  /** The template whose form is open at first. */
  preselected: string | undefined
  takenNames: readonly string[]
  onCreated: (created: CreatedProject) => Promise<void>
}

/** Lists the templates, and creates the draft of a project from one. For admins. */
export function TemplatePicker({ preselected, ...form }: PickerProps) {
  const query = useQuery({ queryKey: ['templates'], queryFn: ({ signal }) => call('GET /api/templates', { signal }) })
  const { templates = [], catalogue } = query.data ?? {}
  const [search, setSearch] = useState('')
  const [chosenName, choose] = useState(preselected)
  const [isAllShown, setAllShown] = useState(false)
  const chosen = templates.find(({ name }) => name === chosenName)
  const words = search.toLowerCase().split(/\s+/)
  const matches = (text: string): boolean => words.every((word) => text.toLowerCase().includes(word))
  const found = templates
    .filter(({ name, title, description }) => matches(`${name} ${title} ${description}`))
    .sort((a, b) => Number(matches(b.title)) - Number(matches(a.title)))
  const shown = isAllShown ? found : found.slice(0, SHOWN_MAX)
  const close = (): void => choose(undefined)
  return (
    <Section
      title="From a template"
      actions={query.data && <CatalogueButton catalogue={catalogue} onChange={query.refetch} />}
    >
      {(catalogue || search) && (
        <TextInput
          className="template-search"
          type="search"
          aria-label="Search templates"
          placeholder={`Search ${templates.length} templates`}
          value={search}
          onChange={(event) => setSearch(event.currentTarget.value)}
        />
      )}
      <div className="templates">
        {shown.map(({ name, title, description, tested }) => (
          <button key={name} type="button" className="template" onClick={() => choose(name)}>
            <span>
              <strong>{escapeInvisible(title)}</strong>{' '}
              {tested === 'no' && <span className="warn small">untested</span>}
            </span>
            <span className="muted">{escapeInvisible(description)}</span>
          </button>
        ))}
      </div>
      {found.length === 0 && <Empty title="No template matches" query={query} />}
      {shown.length < found.length && (
        <button type="button" className="link-button" onClick={() => setAllShown(true)}>
          Show all {found.length}
        </button>
      )}
      <Dialog title={escapeInvisible(chosen?.title ?? '')} isOpen={chosen !== undefined} onClose={close}>
        {chosen && <TemplateForm template={chosen} onCancel={close} {...form} />}
      </Dialog>
    </Section>
  )
}
