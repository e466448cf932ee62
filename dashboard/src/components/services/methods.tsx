import { NativeSelect } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import type { ApiLiveNode } from '../../../../src/api/types.ts'
import { ApiError, call, callMethod, messageOf } from '../../api/http.ts'
import { hasRole } from '../../api/session.ts'
import { useCluster, useLive } from '../../live/use-live.ts'
import { type CallableMethod, CallForm } from './call-form.tsx'
import { Section } from '../section.tsx'

/** Form for calling any method of a service. */
export function Methods({ service }: { service: string }) {
  const { session } = useLive()
  const [chosen, setChosen] = useState<string>()
  const [selected, setTarget] = useState('')
  const nodes = useCluster((view) => view.nodes)
  const connectedNode = useCluster((view) => view.cluster?.node_id)
  const owners = nodes
    .filter((node) => node.status === 'alive' && acceptsCalls(node, service))
    .map((node) => node.node_id)
  // The service may have been stopped on the selected node after the user selected that node.
  const target = owners.includes(selected) ? selected : ''
  const details = useQuery({
    queryKey: ['methods', service, owners[0]],
    queryFn: ({ signal }) =>
      describeService(
        service,
        { owners, isHere: connectedNode !== undefined && owners.includes(connectedNode) },
        signal,
      ),
  })
  const methods = details.data?.method_details ?? []
  const method = methods.find(({ name }) => name === chosen) ?? methods[0]
  return (
    <Section title="Call a method">
      <div className="form-narrow">
        {method ? (
          <div className="form">
            <div className="form-row form-row-even">
              <NativeSelect
                label="Method"
                data={methods.map(({ name }) => name)}
                value={method.name}
                onChange={(event) => setChosen(event.currentTarget.value)}
              />
              <NativeSelect
                label="Node"
                data={[{ value: '', label: 'any node' }, ...owners]}
                value={target}
                onChange={(event) => setTarget(event.currentTarget.value)}
              />
            </div>
            {hasRole(session.me, method.required_role) ? (
              <CallForm key={method.name} service={service} method={method} target={target || owners[0]} />
            ) : (
              <p className="muted">
                This method requires the {method.required_role} role. Your role is {session.me.role}.
              </p>
            )}
          </div>
        ) : (
          <p className="muted">
            {details.error
              ? messageOf(details.error)
              : details.data
                ? 'This service has no methods that users can call.'
                : 'Loading…'}
          </p>
        )}
      </div>
    </Section>
  )
}

/** Whether the service is running on the node. The node's gossip record also lists stopped services. */
function acceptsCalls({ services }: ApiLiveNode, service: string): boolean {
  const status = services[service]?.status
  return status === 'healthy' || status === 'failing'
}

/** Fetches the method schemas of a service from the connected node, or from a node that runs the service. */
async function describeService(
  service: string,
  { owners, isHere }: { owners: string[]; isHere: boolean },
  signal: AbortSignal,
): Promise<{ method_details: CallableMethod[] }> {
  const [owner] = owners
  if (isHere || owner === undefined) return call('GET /services/{name}', { params: { name: service }, signal })
  const { result, error: refusal } = await callMethod<{ method_details: CallableMethod[] }>(
    owner,
    'system/describe_service',
    { name: service },
  )
  if (result) return result
  throw new ApiError(200, 'RPC', refusal?.message ?? `${owner} did not return the methods of ${service}`)
}
