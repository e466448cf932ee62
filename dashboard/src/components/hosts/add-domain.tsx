import { Button, NativeSelect, TextInput } from '@mantine/core'
import { useMutation, useQueryClient } from '@tanstack/react-query'
import { type FormEvent, type ReactNode, useState } from 'react'
import { call, messageOf } from '../../api/http.ts'
import { hostTargets } from '../../live/project-hosts.ts'
import { useOpenProject } from '../../live/use-open-project.ts'
import { Dialog } from '../dialog.tsx'
import { ErrorMessage } from '../empty.tsx'
import { AddDomainToFile } from '../project-file/add-domain-to-file.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { usesStoredFile } from '../project-file/use-stored-file.ts'
import { HostComparison } from './host-comparison.tsx'

/** A domain that is still being typed deserves no error. */
const LOOKS_COMPLETE = /\.[^.]{2,}$/
const PLAIN_TEXT = { autoCapitalize: 'none', autoComplete: 'off', spellCheck: false, inputMode: 'url' } as const

/** Routes a domain to one of the open project's web services. */
export function AddDomain() {
  const { services, sites } = useOpenProject()
  const { names, suggested } = hostTargets(services, sites)
  const [service = suggested, setService] = useState<string>()
  if (names.length === 0) return <p className="muted">A domain needs a web service, and this project has none yet.</p>
  return (
    <AddHost label="Domain" placeholder="shop.example" action="Add domain" target={{ service }}>
      <NativeSelect
        label="Routes to"
        required
        withAsterisk={false}
        value={service}
        data={[...(suggested === '' ? [{ value: '', label: 'Choose a service' }] : []), ...names]}
        onChange={(event) => setService(event.currentTarget.value)}
      />
    </AddHost>
  )
}

/** Adds a redirect, by default to `site`. */
export function AddRedirect({ site }: { site: string }) {
  const { project } = useOpenProject()
  const [redirect = `https://${site}`, setRedirect] = useState<string>()
  return (
    <AddHost
      label="Redirect from"
      placeholder={`www.${site}`}
      action="Add redirect"
      target={{ redirect: redirect.trim(), project: project.name }}
    >
      <TextInput
        label="Redirect to"
        value={redirect}
        onChange={(event) => setRedirect(event.currentTarget.value)}
        {...PLAIN_TEXT}
      />
    </AddHost>
  )
}

function AddHost(props: {
  label: string
  placeholder: string
  action: string
  target: { service: string } | { redirect: string; project: string }
  children: ReactNode
}) {
  const { label, placeholder, action, target, children } = props
  const queries = useQueryClient()
  const [typed, setTyped] = useState('')
  // The address is often copied from a browser.
  const host = typed.trim().replace(/^https?:\/\/|\/$/gi, '')
  const { project } = useOpenProject()
  // A stored file gets the domain through its plan. Any other file is the user's to change, so the domain is routed meanwhile.
  const isStored = usesStoredFile(project.repository)
  const adding = useMutation({
    async mutationFn() {
      if (/^[^/]*,|\s/.test(host)) throw new Error('Enter one domain at a time, without spaces or commas.')
      if (!isStored || 'redirect' in target) await call('PUT /api/hosts', { body: { host, ...target } })
      return 'service' in target && { host, ...target }
    },
    onSuccess() {
      setTyped('')
      void queries.invalidateQueries({ queryKey: ['hosts'] })
    },
  })
  const submit = (event: FormEvent): void => {
    event.preventDefault()
    adding.mutate()
  }
  return (
    <>
      <form className="form" onSubmit={submit}>
        <div className="form-row form-inline">
          <TextInput
            label={label}
            placeholder={placeholder}
            value={typed}
            onChange={(event) => {
              setTyped(event.currentTarget.value)
              if (adding.error) adding.reset()
            }}
            {...PLAIN_TEXT}
          />
          {children}
          <Button type="submit" loading={adding.isPending} disabled={host === ''}>
            {action}
          </Button>
        </div>
        {!isStored && !adding.error && 'service' in target && target.service !== '' && (
          <HostComparison
            project={project.name}
            host={LOOKS_COMPLETE.test(host) ? host : ''}
            service={target.service}
          />
        )}
        {adding.error && <ErrorMessage>{messageOf(adding.error)}</ErrorMessage>}
      </form>
      {adding.data && (
        <Dialog title={`Add ${escapeInvisible(adding.data.host)} to the file`} isWide isOpen onClose={adding.reset}>
          <div className="form">
            {!isStored && (
              <p>
                The domain is routed now. Add it to the file too, or <code>p2p deploy --prune</code> removes it.
              </p>
            )}
            <AddDomainToFile project={project} {...adding.data} onDone={adding.reset} />
          </div>
        </Dialog>
      )}
    </>
  )
}
