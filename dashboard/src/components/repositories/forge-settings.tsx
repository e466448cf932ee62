import type { Repository } from '../../live/use-repositories.ts'
import { CopyButton } from '../copy-button.tsx'
import { escapeInvisible } from '../visible-text.ts'

/** The key that the forge needs, and the forge's own keys. Renders nothing unless the repository is read over SSH. */
export function SshKeys({ repository: { deploy_key: key, host_keys: hostKeys } }: { repository: Repository }) {
  if (key === undefined) return null
  return (
    <>
      <Copyable name="Deploy key" hint="Add it to the repository, without write access." text={key} />
      <Copyable name="Host key" hint="Compare it with the one that your forge publishes." text={hostKeys.join('\n')} />
    </>
  )
}

export function Copyable({ name, hint, text }: { name: string; hint?: string; text: string }) {
  return (
    <div role="group" aria-label={name}>
      <p className="copyable">
        <span>
          <b>{name}</b> <span className="muted">{hint}</span>
        </span>
        <CopyButton text={text} />
      </p>
      <pre className="result">{text.split('\n').map(escapeInvisible).join('\n')}</pre>
    </div>
  )
}
