import { useQueryClient } from '@tanstack/react-query'
import type { ApiDeploymentStatus, ClusterInstance } from '../../../../src/api/types.ts'
import { call } from '../../api/http.ts'
import { ConfirmButton, type ButtonStyle } from '../confirm-button.tsx'
import { formatCount } from '../format.ts'
import { ServiceChangeNote } from '../projects/project-note.tsx'
import { useMayOperate } from '../../live/use-rights.ts'

/** Returns helpers that run an action on a deployed service and then refresh the page's data. */
export function useServiceAction(service: string): {
  perform: (verb: 'start' | 'stop' | 'restart') => () => Promise<unknown>
  onDone: () => void
} {
  const queries = useQueryClient()
  return {
    perform: (verb) => () => call(`POST /api/deployments/{service}/${verb}`, { params: { service } }),
    onDone: () => void queries.invalidateQueries(),
  }
}

interface ServiceButton {
  service: string
  appearance?: ButtonStyle
}

/** Restarts all instances of a service, or runs a job now. Like the other buttons here, it requires the operator role. */
export function RestartButton({
  status,
  appearance = 'plain',
}: {
  status: ApiDeploymentStatus
  appearance?: ButtonStyle
}) {
  const { service } = status.deployment
  const { perform, onDone } = useServiceAction(service)
  if (!useMayOperate({ service })) return null
  if (status.job) {
    return status.running > 0 ? (
      <ConfirmButton
        text="Restart run"
        title={`Restart the current run of ${service}`}
        appearance={appearance}
        perform={perform('restart')}
        onDone={onDone}
      >
        The current run is stopped and a new one starts.
      </ConfirmButton>
    ) : (
      <ConfirmButton
        text="Run now"
        title={`Run ${service} now`}
        appearance={appearance}
        perform={perform('start')}
        onDone={onDone}
      >
        The job runs once now. Its schedule is unchanged.
      </ConfirmButton>
    )
  }
  return (
    <ConfirmButton
      text="Restart"
      title={`Restart ${service}`}
      appearance={appearance}
      perform={perform('restart')}
      onDone={onDone}
    >
      Instances restart one at a time. With two or more instances there is no downtime.
    </ConfirmButton>
  )
}

export function StartButton({ service, appearance = 'plain' }: ServiceButton) {
  const { perform, onDone } = useServiceAction(service)
  if (!useMayOperate({ service })) return null
  return (
    <ConfirmButton
      text="Start"
      title={`Start ${service}`}
      appearance={appearance}
      perform={perform('start')}
      onDone={onDone}
    >
      Instances start on the eligible nodes.
    </ConfirmButton>
  )
}

export function StopButton({ service }: ServiceButton) {
  const { perform, onDone } = useServiceAction(service)
  if (!useMayOperate({ service })) return null
  return (
    <ConfirmButton
      text="Stop…"
      title={`Stop ${service} on all nodes`}
      appearance="harm"
      isDangerous
      perform={perform('stop')}
      onDone={onDone}
    >
      <div className="form">
        <p>Calls to this service fail until you start it again.</p>
        <ServiceChangeNote service={service} />
      </div>
    </ConfirmButton>
  )
}

type Action = ClusterInstance['actions'][number]

const NODE_ACTIONS = {
  start: { verb: 'Start', effect: 'The service starts, and takes calls once it is healthy.' },
  restart: { verb: 'Restart', effect: 'During a restart, calls wait or go to another node.' },
  stop: { verb: 'Stop', effect: 'The service stays stopped there until you start it, even if the node restarts.' },
} as const

/** Performs an action on the node of each instance that allows it, one node after another. Renders nothing if none does. */
export function InstancesButton(props: ServiceButton & { action: Action; instances: readonly ClusterInstance[] }) {
  const { service, action, instances, appearance = 'plain' } = props
  const allowed = instances.filter(({ actions }) => actions.includes(action))
  const nodeIds = [...new Set(allowed.map(({ node_id: nodeId }) => nodeId))]
  if (!useMayOperate({ service }) || nodeIds.length === 0) return null

  const perform = async (): Promise<void> => {
    for (const nodeId of nodeIds)
      await call('POST /api/dashboard/control-service', { body: { worker_id: nodeId, service_name: service, action } })
  }
  const { verb, effect } = NODE_ACTIONS[action]
  return (
    <ConfirmButton
      text={action === 'stop' ? `${verb}…` : verb}
      title={`${verb} ${service} on ${nodeIds.length > 3 ? formatCount(nodeIds.length, 'node') : nodeIds.join(', ')}`}
      appearance={appearance}
      isDangerous={action === 'stop'}
      perform={perform}
    >
      {effect}
    </ConfirmButton>
  )
}

/** Offers what the coordinator says can be done with a service on one node. */
export function NodeServiceButtons({ service, instance }: { service: string; instance: ClusterInstance }) {
  return instance.actions.map((action) => (
    <InstancesButton
      key={action}
      service={service}
      action={action}
      instances={[instance]}
      appearance={action === 'stop' ? 'quiet' : 'link'}
    />
  ))
}
