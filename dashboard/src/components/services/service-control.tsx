import { useQueryClient } from '@tanstack/react-query'
import type { ApiDeploymentStatus } from '../../../../src/api/types.ts'
import { call } from '../../api/http.ts'
import { ConfirmButton, type ButtonStyle } from '../confirm-button.tsx'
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

/** Starts, stops or restarts a service on one node. */
export function NodeServiceButtons(props: { nodeId: string; service: string; isRunning: boolean }) {
  const { nodeId, service, isRunning } = props
  if (!useMayOperate({ service })) return null
  const control = (action: 'start' | 'stop' | 'restart') => () =>
    call('POST /api/dashboard/control-service', { body: { worker_id: nodeId, service_name: service, action } })
  if (!isRunning) {
    return (
      <ConfirmButton text="Start" title={`Start ${service} on ${nodeId}`} appearance="link" perform={control('start')}>
        This starts the stopped service on this node.
      </ConfirmButton>
    )
  }
  return (
    <>
      <ConfirmButton
        text="Restart"
        title={`Restart ${service} on ${nodeId}`}
        appearance="link"
        perform={control('restart')}
      >
        During the restart, calls to this instance wait or go to another node.
      </ConfirmButton>
      <ConfirmButton
        text="Stop…"
        title={`Stop ${service} on ${nodeId}`}
        appearance="quiet"
        isDangerous
        perform={control('stop')}
      >
        The service stays stopped on this node until you start it, even if the node restarts.
      </ConfirmButton>
    </>
  )
}
