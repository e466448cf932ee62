import { Button, NumberInput } from '@mantine/core'
import { useMutation, useQuery, useQueryClient } from '@tanstack/react-query'
import { type FormEvent, useState } from 'react'
import type { ApiCreatedJoinToken } from '../../../../src/api/types.ts'
import {
  addressForOthers,
  addressHint,
  installCommand,
  joinCommand,
} from '../../../../src/base/cluster/join-command.ts'
import { call, messageOf } from '../../api/http.ts'
import { ConfirmButton } from '../confirm-button.tsx'
import { CopyButton } from '../copy-button.tsx'
import { DataTable } from '../data-table.tsx'
import { ErrorMessage } from '../empty.tsx'
import { ApproveButton, RejectButton, usePending } from './pending.tsx'
import { Section } from '../section.tsx'
import { Ago } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'

/** Lists the nodes that are awaiting approval. Renders nothing if there are none. */
export function PendingNodes() {
  const pending = usePending()
  if (pending.length === 0) return null
  return (
    <Section title="Pending approval" note={`${pending.length}`}>
      <DataTable
        label="Pending approval"
        rows={pending}
        keyOf={(node) => node.request_id}
        empty={null}
        columns={[
          { title: 'Node', cell: (node) => <span className="name">{escapeInvisible(node.node_id)}</span> },
          { title: 'Role', kind: 'wide', cell: ({ role }) => role },
          {
            title: 'Address',
            kind: 'wide',
            cell: (node) => <span className="mono">{escapeInvisible(node.remote_address)}</span>,
          },
          { title: 'Requested', kind: 'wide grow', cell: (node) => <Ago at={node.requested_at_ms} /> },
          {
            title: '',
            kind: 'num',
            cell: (node) => (
              <span className="buttons">
                <ApproveButton node={node} isLink />
                <RejectButton node={node} />
              </span>
            ),
          },
        ]}
      />
    </Section>
  )
}

/** Commands to run on the new machine. The commands use this page's address, unless that is a loopback address. */
function JoinCommands({ made }: { made: ApiCreatedJoinToken }) {
  const {
    token,
    facts,
    key_pins: keyPins,
    install_obstacle: blocker,
    addresses = [],
    public_addresses: found = [],
  } = made
  const reached = window.location.host
  const host = addressForOthers(reached, [...found, ...addresses]) ?? reached
  const hint = addressHint(host, made)
  const installing = keyPins && installCommand(host, keyPins, token)
  const joining = joinCommand([host, ...(made.standby_addresses ?? [])].join(), facts.role, token)
  return (
    <div className="note form" role="status">
      {installing !== undefined && (
        <>
          <span>On a fresh Linux machine, install P2P Core as a systemd service and join:</span>
          <code className="wrap">{installing}</code>
          <div>
            <CopyButton text={installing} />
          </div>
        </>
      )}
      {blocker !== undefined && <span>{blocker}</span>}
      <span>If p2p is already installed:</span>
      <code className="wrap">{joining}</code>
      <div>
        <CopyButton text={joining} />
      </div>
      {hint !== undefined && <span>{hint}</span>}
      <p className="muted small">This token will not be shown again.</p>
    </div>
  )
}

/** Creates and revokes join tokens. */
export function JoinTokens() {
  const queries = useQueryClient()
  const [uses, setUses] = useState<number | string>(1)
  const [minutes, setMinutes] = useState<number | string>(10)
  const tokens = useQuery({
    queryKey: ['tokens'],
    queryFn: ({ signal }) => call('GET /api/tokens', { signal }),
  })
  const renew = (): void => void queries.invalidateQueries({ queryKey: ['tokens'] })
  const creating = useMutation({
    mutationFn: () => call('POST /api/tokens', { body: { uses: Number(uses), ttl_s: Number(minutes) * 60 } }),
    onSuccess: renew,
  })
  const submit = (event: FormEvent): void => {
    event.preventDefault()
    creating.mutate()
  }
  return (
    <Section title="Join tokens">
      <form className="form" onSubmit={submit}>
        <div className="form-row">
          <NumberInput label="Uses" value={uses} onChange={setUses} min={1} max={1_000} w={110} hideControls />
          <NumberInput
            label="TTL (minutes)"
            value={minutes}
            onChange={setMinutes}
            min={1}
            max={43_200}
            w={110}
            hideControls
          />
          <Button type="submit" loading={creating.isPending}>
            Make a token
          </Button>
        </div>
        <p className="muted">
          A machine with a token joins without approval. A machine without a token is listed on this page until an admin
          verifies its fingerprint.
        </p>
        {creating.error && <ErrorMessage>{messageOf(creating.error)}</ErrorMessage>}
        {creating.data && <JoinCommands made={creating.data} />}
      </form>
      {(tokens.data?.tokens.length ?? 0) > 0 && (
        <DataTable
          label="Join tokens"
          rows={tokens.data?.tokens ?? []}
          keyOf={(token) => token.token_id}
          empty={null}
          columns={[
            { title: 'Token', cell: (token) => <span className="mono">{token.token_id}</span> },
            { title: 'Role', cell: (token) => token.role },
            { title: 'Uses left', kind: 'num', cell: (token) => token.uses_left },
            { title: 'Expires', kind: 'wide', cell: (token) => <Ago at={token.expires_at_ms} /> },
            {
              title: '',
              kind: 'num',
              cell: (token) => (
                <span className="buttons">
                  <ConfirmButton
                    text="Revoke…"
                    title="Revoke join token"
                    appearance="quiet"
                    isDangerous
                    perform={() => call('DELETE /api/tokens/{id}', { params: { id: token.token_id } })}
                    onDone={renew}
                  >
                    The token can no longer be used. Nodes that have already joined are not affected.
                  </ConfirmButton>
                </span>
              ),
            },
          ]}
        />
      )}
    </Section>
  )
}
