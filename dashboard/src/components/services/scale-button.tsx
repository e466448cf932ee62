import { useState } from 'react'
import type { ApiDeploymentStatus } from '../../../../src/api/types.ts'
import { call } from '../../api/http.ts'
import { ConfirmButton } from '../confirm-button.tsx'
import { ServiceChangeNote } from '../projects/project-note.tsx'
import { InstanceCountInput, instanceCountOf, desiredCount } from './instance-count.tsx'
import { useServiceAction } from './service-control.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { useMayOperate } from '../../live/use-rights.ts'

/** Changes the instance count. Renders nothing if the user lacks the operator role. */
export function ScaleButton({ deployment, data }: Pick<ApiDeploymentStatus, 'deployment' | 'data'>) {
  const { service } = deployment
  const { onDone } = useServiceAction(service)
  const [count, setCount] = useState(instanceCountOf(deployment))
  if (!useMayOperate({ service })) return null
  const desired = desiredCount(count)
  // Instances do not share their data, so scaling a service with data needs confirmation, as it does in the CLI.
  const splits = data !== undefined && desired !== 0 && desired !== deployment.count
  return (
    <ConfirmButton
      text="Scale…"
      title={`Scale ${service}`}
      {...(splits && { confirm: 'Scale anyway', isDangerous: true })}
      perform={() => call('POST /api/deployments/{service}/scale', { params: { service }, body: { count: desired } })}
      onDone={onDone}
    >
      <div className="form">
        <InstanceCountInput value={count} onChange={setCount} />
        {splits && (
          <p role="status">
            This service has data on {escapeInvisible(data.node_ids.join(', '))}. Instances on other nodes start without
            that data, and removed instances leave their data behind.
          </p>
        )}
        <ServiceChangeNote service={service} />
      </div>
    </ConfirmButton>
  )
}
