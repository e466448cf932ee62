import { Button, TextInput } from '@mantine/core'
import { useMutation } from '@tanstack/react-query'
import { type FormEvent, useState } from 'react'
import { call, messageOf } from '../../api/http.ts'
import { StyledButton } from '../confirm-button.tsx'
import { Dialog } from '../dialog.tsx'
import { ErrorMessage } from '../empty.tsx'

interface CatalogueProps {
  catalogue: { url: string; commit: string } | undefined
  onChange: () => Promise<unknown>
}

/** Connects, updates or disconnects the catalogue of templates. */
export function CatalogueButton({ catalogue, onChange }: CatalogueProps) {
  const [isOpen, setOpen] = useState(false)
  const close = (): void => setOpen(false)
  return (
    <>
      <StyledButton appearance="plain" onClick={() => setOpen(true)}>
        {catalogue ? 'Catalogue…' : 'More templates…'}
      </StyledButton>
      <Dialog title="Catalogue of templates" isOpen={isOpen} onClose={close}>
        <CatalogueForm catalogue={catalogue} onChange={() => onChange().then(close)} />
      </Dialog>
    </>
  )
}

function CatalogueForm({ catalogue, onChange }: CatalogueProps) {
  const [url, setUrl] = useState(catalogue?.url ?? 'https://github.com/Dokploy/templates.git')
  const [commit, setCommit] = useState('')
  const change = useMutation({ mutationFn: (send: () => Promise<unknown>) => send(), onSuccess: onChange })
  const submit = (event: FormEvent): void => {
    event.preventDefault()
    change.mutate(() => call('PUT /api/templates/catalogue', { body: { url, commit: commit || undefined } }))
  }
  return (
    <form className="form" onSubmit={submit}>
      <TextInput
        label="Catalogue URL"
        description="A public git repository in Dokploy’s format. Its templates are untested."
        value={url}
        onChange={(event) => setUrl(event.currentTarget.value.trim())}
        data-autofocus
      />
      <TextInput
        label="Commit"
        description={
          catalogue
            ? `Pinned to ${catalogue.commit.slice(0, 12)}. An update changes no project.`
            : 'The catalogue stays at this commit until you update it.'
        }
        placeholder="the current head"
        value={commit}
        onChange={(event) => setCommit(event.currentTarget.value.trim())}
      />
      {change.error && <ErrorMessage>{messageOf(change.error)}</ErrorMessage>}
      <div className="form-row">
        <Button type="submit" loading={change.isPending}>
          {catalogue ? 'Update' : 'Connect'}
        </Button>
        {catalogue && (
          <Button
            variant="default"
            disabled={change.isPending}
            onClick={() => change.mutate(() => call('DELETE /api/templates/catalogue'))}
          >
            Disconnect
          </Button>
        )}
      </div>
    </form>
  )
}
