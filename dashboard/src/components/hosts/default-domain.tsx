import { Button, TextInput } from '@mantine/core'
import { useMutation, useQuery } from '@tanstack/react-query'
import { type FormEvent, useState } from 'react'
import { call, messageOf } from '../../api/http.ts'
import { hasRole } from '../../api/session.ts'
import { useLive } from '../../live/use-live.ts'
import { StyledButton } from '../confirm-button.tsx'
import { Dialog } from '../dialog.tsx'
import { ErrorMessage } from '../empty.tsx'
import { Section } from '../section.tsx'

/** Its data is empty if the cluster has no default domain. */
export function useDefaultDomain() {
  return useQuery({
    queryKey: ['default-domain'],
    queryFn: async ({ signal }) => (await call('GET /api/hosts', { signal })).default_domain ?? '',
  })
}

/** Shows the domain in which new projects get a host, and lets an admin change it. */
export function DefaultDomain() {
  const isAdmin = hasRole(useLive().session.me, 'admin')
  const { data: domain, refetch } = useDefaultDomain()
  const [isOpen, setOpen] = useState(false)
  if (domain === undefined) return null
  const close = (): void => setOpen(false)
  return (
    <Section
      title="Default domain"
      actions={
        isAdmin && (
          <StyledButton appearance="plain" onClick={() => setOpen(true)}>
            {domain ? 'Change domain…' : 'Set domain…'}
          </StyledButton>
        )
      }
    >
      {domain ? (
        <p>
          New projects get the host <code>PROJECT.{domain}</code>. Point <code>*.{domain}</code> at your gateways,
          unless its DNS zone is connected.
        </p>
      ) : (
        <p className="muted">None. With a default domain, each new project gets an address automatically.</p>
      )}
      <Dialog title="Default domain" isOpen={isOpen} onClose={close}>
        <DomainForm current={domain} onSaved={() => refetch().then(close)} onCancel={close} />
      </Dialog>
    </Section>
  )
}

function DomainForm(props: { current: string; onSaved: () => Promise<void>; onCancel: () => void }) {
  const [domain, setDomain] = useState(props.current)
  const saving = useMutation({
    mutationFn: async () => {
      if (domain.trim() === '') await call('DELETE /api/default-domain')
      else await call('PUT /api/default-domain', { body: { domain } })
    },
    onSuccess: props.onSaved,
  })
  const submit = (event: FormEvent): void => {
    event.preventDefault()
    saving.mutate()
  }
  return (
    <form className="form" onSubmit={submit}>
      <TextInput
        label="Domain"
        description="Leave it empty for none. Existing projects keep their hosts."
        placeholder="apps.example"
        value={domain}
        onChange={(event) => setDomain(event.currentTarget.value)}
        autoCapitalize="none"
        spellCheck={false}
        data-autofocus
      />
      {saving.error && <ErrorMessage>{messageOf(saving.error)}</ErrorMessage>}
      <div className="form-row">
        <Button type="submit" loading={saving.isPending}>
          Save
        </Button>
        <Button variant="default" onClick={props.onCancel}>
          Cancel
        </Button>
      </div>
    </form>
  )
}
