import { Button, Checkbox, PasswordInput, Textarea, TextInput } from '@mantine/core'
import { useMutation, useQueryClient } from '@tanstack/react-query'
import { type ChangeEvent, type FormEvent, useState } from 'react'
import type { ApiResult } from '../../../../src/api/types.ts'
import { ALL_CHECKS, projectNameOf } from '../../../../src/pushes/contract/push-text.ts'
import { ApiError, call, messageOf } from '../../api/http.ts'
import { useOwns } from '../../live/use-rights.ts'
import type { Repository } from '../../live/use-repositories.ts'
import { type ButtonStyle, StyledButton } from '../confirm-button.tsx'
import { Dialog } from '../dialog.tsx'
import { ErrorMessage } from '../empty.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { Copyable, SshKeys } from './forge-settings.tsx'

export type Connected = ApiResult<'POST /api/repos'>
type Field = keyof typeof LABELS
type Fields = Partial<Record<Field, string | undefined>>

const LABELS = {
  url: 'Repository URL',
  project: 'Project',
  environment: 'Environment',
  branch: 'Branch',
  path: 'Folder or file',
  previews: 'Branches with previews',
  token: 'Access token',
  forge_url: "The forge's web address",
  host_key: 'Expected host key',
  name: "Name of the environment's project",
}

/** These identify a repository, so only a new connection can change them. */
const FIXED: readonly Field[] = ['url', 'project', 'environment', 'name']

/**
 * Connects a repository or changes its settings, and then shows what to enter on the forge. Renders nothing unless the user is an owner or an admin.
 */
export function ConnectButton(props: {
  repository?: Repository | undefined
  suggested?: Fields
  appearance: ButtonStyle
}) {
  const { repository, suggested, appearance } = props
  const queries = useQueryClient()
  const [isOpen, setOpen] = useState(false)
  const [connected, setConnected] = useState<Connected>()
  const deployed = repository?.name ?? [suggested?.project, suggested?.environment].filter(Boolean).join('-')
  if (!useOwns({ project: deployed })) return null
  const close = (): void => {
    setOpen(false)
    setConnected(undefined)
  }
  const show = async (result: Connected): Promise<void> => {
    await queries.invalidateQueries({ queryKey: ['repositories'] })
    setConnected(result)
  }
  const title = connected ? 'Finish on your forge' : repository ? 'Repository settings' : 'Connect a repository'
  return (
    <>
      <StyledButton appearance={appearance} onClick={() => setOpen(true)}>
        {repository ? 'Settings…' : 'Connect a repository…'}
      </StyledButton>
      <Dialog title={title} isWide isOpen={isOpen} onClose={close}>
        {connected ? (
          <NextSteps connected={connected} onClose={close} />
        ) : (
          <RepositoryForm repository={repository} suggested={suggested} onConnected={show} onClose={close} />
        )}
      </Dialog>
    </>
  )
}

function fieldsOf({ url, project, environment, branch, path, previews, name }: Repository): Fields {
  return { url, project, environment, branch, path, previews, ...(environment !== undefined && { name }) }
}

/** The field is empty for all checks. A name may contain commas, so each has its own line. */
function checkNamesOf(repository: Repository | undefined): string {
  const text = repository?.checks?.join('\n') ?? ''
  return text === ALL_CHECKS ? '' : text
}

function checkPatternsOf(text: string): string[] {
  const names = text.split('\n').flatMap((line) => line.trim() || [])
  return names.length > 0 ? names : [ALL_CHECKS]
}

export function RepositoryForm(props: {
  repository?: Repository | undefined
  suggested?: Fields | undefined
  /** Set for a new project, which must not replace one of these. */
  takenNames?: readonly string[]
  onConnected: (result: Connected) => Promise<void>
  onClose?: () => void
}) {
  const [known] = useState(props.repository)
  const [fields, setFields] = useState<Fields>(known ? fieldsOf(known) : { ...props.suggested })
  const [waits, setWaits] = useState(known?.checks !== undefined)
  const [checkNames, setCheckNames] = useState(checkNamesOf(known))
  const isSwitching = known !== undefined && fields.branch?.trim() !== known.branch
  const connecting = useMutation({
    mutationFn: async () => {
      const given: Fields = Object.fromEntries(
        Object.entries(fields).flatMap(([name, text]) => (text?.trim() ? [[name, text.trim()]] : [])),
      )
      const { url = '', project = projectNameOf(url), branch, environment } = given
      const { name = [project, environment].filter(Boolean).join('-') } = given
      if (props.takenNames?.includes(name))
        throw new Error(
          `The project ${name} already exists. Enter another name, or connect the repository under that project's Settings.`,
        )
      // The coordinator keeps a setting that is omitted, so an emptied one must be reset.
      const resets = {
        ...(known?.path !== undefined && { path: '.' }),
        ...(known?.previews !== undefined && { previews: null }),
        ...(known?.checks !== undefined && { checks: null }),
      }
      const checks = waits && { checks: checkPatternsOf(checkNames) }
      return call('POST /api/repos', {
        body: { url, project, branch, ...resets, ...given, ...checks, ...(isSwitching && { switch_branch: true }) },
      })
    },
    onSuccess: props.onConnected,
    gcTime: 0,
  })
  const { error } = connecting
  const input = (name: Field) => ({
    label: LABELS[name],
    error: error instanceof ApiError && error.issues.some(({ field }) => field === name),
    value: fields[name] ?? '',
    disabled: known !== undefined && FIXED.includes(name),
    autoComplete: name === 'token' ? 'new-password' : 'off',
    autoCapitalize: 'none',
    spellCheck: false,
    withAsterisk: false,
    onChange: ({ currentTarget: { value } }: ChangeEvent<HTMLInputElement>) => setFields({ ...fields, [name]: value }),
  })
  const submit = (event: FormEvent): void => {
    event.preventDefault()
    connecting.mutate()
  }
  const forExisting = (
    <>
      <TextInput placeholder="None" {...input('environment')} />
      <TextInput
        description={`A pattern such as feature/*.${known?.previews ? ' Previews that no longer match are removed.' : ''}`}
        placeholder="None"
        {...input('previews')}
      />
    </>
  )
  return (
    <form className="form" onSubmit={submit}>
      <TextInput placeholder="git@github.com:team/shop.git" required autoFocus data-autofocus {...input('url')} />
      <div className="form-row form-row-even">
        <TextInput
          placeholder={projectNameOf(fields.url?.trim() ?? '') ?? "The repository's name"}
          {...input('project')}
        />
        <TextInput placeholder="The default branch" required={known !== undefined} {...input('branch')} />
        <TextInput placeholder="The repository's root" {...input('path')} />
      </div>
      {!props.takenNames && forExisting}
      <PasswordInput
        description="For commit statuses and checks, and for a private repository over HTTPS."
        placeholder={known ? 'Unchanged' : 'None'}
        {...input('token')}
      />
      <Checkbox
        label="Wait for checks"
        description="Deploy a commit only after its checks on GitHub, GitLab or Gitea have passed. This needs a token."
        checked={waits}
        onChange={(event) => setWaits(event.currentTarget.checked)}
      />
      {waits && (
        <Textarea
          label="Names of the checks"
          description="One on each line. * matches any text."
          placeholder="All checks"
          autoCapitalize="none"
          spellCheck={false}
          value={checkNames}
          onChange={(event) => setCheckNames(event.currentTarget.value)}
        />
      )}
      <details>
        <summary>More settings</summary>
        {props.takenNames && forExisting}
        <TextInput description="If the repository's URL does not show it." {...input('forge_url')} />
        <TextInput placeholder="SHA256:…" {...input('host_key')} />
        <TextInput description="If p2p.yaml gives it a name of its own." {...input('name')} />
      </details>
      {isSwitching && (
        <p className="note note-warn">
          The new branch is deployed to {known.name} immediately, in place of {escapeInvisible(known.branch)}.
        </p>
      )}
      {props.takenNames && (
        <p className="muted">
          A p2p.yaml in the repository is deployed immediately, and so is a Compose file that runs the app in
          production. Otherwise you first see what was detected.
        </p>
      )}
      {error && (
        <ErrorMessage>{escapeInvisible(messageOf(error, { ...LABELS, checks: 'Names of the checks' }))}</ErrorMessage>
      )}
      <div className="form-row">
        <Button type="submit" loading={connecting.isPending}>
          {known ? 'Save and show the webhook' : props.takenNames ? 'Continue' : 'Connect and deploy'}
        </Button>
        {props.onClose && (
          <Button variant="default" onClick={props.onClose}>
            Cancel
          </Button>
        )}
      </div>
    </form>
  )
}

/** The webhook, and what a push may do. */
export function ConnectionNotes({
  connected: { repository, webhook_secret: secret, notes },
}: {
  connected: Connected
}) {
  return (
    <>
      <Copyable
        name="Webhook URL"
        hint="Optional. It starts a deploy up to 30 s sooner."
        text={repository.webhook_url}
      />
      <Copyable name="Webhook secret" text={secret} />
      {notes.map((note) => (
        <p key={note} className={note.startsWith('warning: ') ? 'note note-warn' : 'note'}>
          {escapeInvisible(note)}
        </p>
      ))}
    </>
  )
}

function NextSteps({ connected, onClose }: { connected: Connected; onClose: () => void }) {
  const { repository } = connected
  return (
    <div className="form wrap">
      {repository.error !== undefined && (
        <p className="note note-warn">The repository cannot be read yet: {escapeInvisible(repository.error)}</p>
      )}
      <SshKeys repository={repository} />
      <ConnectionNotes connected={connected} />
      <div className="form-row">
        <Button onClick={onClose}>Done</Button>
      </div>
    </div>
  )
}
