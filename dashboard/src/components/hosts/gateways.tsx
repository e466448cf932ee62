import { NativeSelect, NumberInput } from '@mantine/core'
import { useQueryClient } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { useState } from 'react'
import { call } from '../../api/http.ts'
import { hasRole } from '../../api/session.ts'
import { useGateways } from '../../live/use-hosts.ts'
import { useCluster, useLive } from '../../live/use-live.ts'
import { ConfirmButton } from '../confirm-button.tsx'
import { DataTable } from '../data-table.tsx'
import { Empty } from '../empty.tsx'
import { Section } from '../section.tsx'
import { State } from '../state.tsx'
import { escapeInvisible } from '../visible-text.ts'

/** Lists the gateways. Admins can add and remove them. */
export function GatewayTable() {
  const { session } = useLive()
  const queries = useQueryClient()
  const query = useGateways()
  const gateways = query.data ?? []
  const isAdmin = hasRole(session.me, 'admin')
  const onDone = (): void => void queries.invalidateQueries({ queryKey: ['gateways'] })
  return (
    <Section
      title="Gateways"
      note="nodes that accept external traffic"
      actions={isAdmin && <AddGateway taken={gateways.map((gateway) => gateway.node_id)} onDone={onDone} />}
    >
      <DataTable
        label="Gateways"
        rows={gateways}
        keyOf={(gateway) => gateway.node_id}
        empty={
          <Empty title="No gateways" query={query}>
            Add a gateway to make your services reachable from outside.
          </Empty>
        }
        columns={[
          {
            title: 'Node',
            cell: ({ node_id: node }) => (
              <Link to="/nodes/$nodeId" params={{ nodeId: node }} className="name">
                {escapeInvisible(node)}
              </Link>
            ),
            sortBy: ({ node_id: node }) => node,
          },
          {
            title: 'State',
            kind: 'fits',
            cell: ({ problem, plan_state: plan, plan_problem: planProblem }) => (
              <>
                {plan && problem === undefined ? (
                  <State word={plan === 'pending' ? 'changes not confirmed' : 'changes not stored'} tone="warn" />
                ) : (
                  <State word={problem === undefined ? 'serving' : 'not serving'} tone={problem ? 'bad' : 'ok'} />
                )}{' '}
                {problem !== undefined && <span className="muted">{escapeInvisible(problem)}</span>}{' '}
                {planProblem !== undefined && <span className="muted">{escapeInvisible(planProblem)}</span>}
              </>
            ),
          },
          { title: 'HTTP', kind: 'num wide', cell: (gateway) => gateway.http_port },
          { title: 'HTTPS', kind: 'num wide', cell: (gateway) => gateway.https_port },
          {
            title: '',
            kind: 'num',
            cell: ({ node_id: node }) =>
              isAdmin && (
                <ConfirmButton
                  text="Remove…"
                  appearance="quiet"
                  title={`Remove gateway ${escapeInvisible(node)}`}
                  isDangerous
                  perform={() => call('DELETE /api/gateways/{id}', { params: { id: node } })}
                  onDone={onDone}
                >
                  The gateway finishes its in-flight requests and closes its ports. Remove its address from any DNS zone
                  that is not connected.
                </ConfirmButton>
              ),
          },
        ]}
      />
    </Section>
  )
}

function AddGateway({ taken, onDone }: { taken: readonly string[]; onDone: () => void }) {
  const nodes = useCluster((view) => view.nodes)
  const free = nodes.filter(({ node_id: id, status }) => status === 'alive' && !taken.includes(id))
  const [chosen, setChosen] = useState('')
  const [http, setHttp] = useState<string | number>(80)
  const [https, setHttps] = useState<string | number>(443)
  const node = chosen || (free[0]?.node_id ?? '')
  if (free.length === 0) return null
  return (
    <ConfirmButton
      text="Add gateway…"
      title="Add a gateway"
      confirm="Add"
      perform={() =>
        call('PUT /api/gateways/{id}', {
          params: { id: node },
          body: { http_port: Number(http), https_port: Number(https) },
        })
      }
      onDone={onDone}
    >
      <div className="form">
        <NativeSelect
          label="Node"
          value={node}
          onChange={(event) => setChosen(event.currentTarget.value)}
          data={free.map(({ node_id: id }) => ({ value: id, label: escapeInvisible(id) }))}
        />
        <div className="form-row form-row-even">
          <NumberInput label="HTTP port" min={1} max={65_535} value={http} onChange={setHttp} />
          <NumberInput label="HTTPS port" min={1} max={65_535} value={https} onChange={setHttps} />
        </div>
        <p>Anyone who can reach this node can then send requests to your hosts. Nothing else is exposed.</p>
      </div>
    </ConfirmButton>
  )
}
