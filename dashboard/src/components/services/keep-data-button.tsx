import { useQueryClient } from '@tanstack/react-query'
import { call } from '../../api/http.ts'
import { useMayOperate } from '../../live/use-rights.ts'
import { type ButtonStyle, ConfirmButton } from '../confirm-button.tsx'
import { escapeInvisible } from '../visible-text.ts'

/** Does what `p2p data keep` does. @param from the ID of files that were set aside */
export function KeepDataButton(props: { service: string; from: string | undefined; appearance: ButtonStyle }) {
  const { service, from, appearance } = props
  const queries = useQueryClient()
  if (!useMayOperate({ service })) return null

  const label = from === undefined ? 'Move into a volume' : 'Restore into a volume'
  const name = escapeInvisible(service)
  return (
    <ConfirmButton
      text={appearance === 'link' ? label : `${label}…`}
      title={`Keep the data of ${name}`}
      appearance={appearance}
      perform={() => call('POST /api/deployments/{service}/data/keep', { params: { service }, body: { from } })}
      onDone={() => void queries.invalidateQueries()}
    >
      {name} stops while the files are copied. It then finds them at the same paths, also after later deploys, and all
      its instances run on the node that has them, so it does not survive the loss of that machine. The files of its
      instances are merged.{' '}
      {from === undefined
        ? 'If they cannot be, nothing changes.'
        : 'Those that cannot be, and what its volumes hold now, are set aside.'}
    </ConfirmButton>
  )
}
