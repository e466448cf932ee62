import { NumberInput } from '@mantine/core'
import type { ApiDeploymentStatus } from '../../../../src/api/types.ts'

/** Instance count: an integer, or an empty string for one instance on every node. */
export type InstanceCount = number | string

/** Returns the current instance count of a deployment as a form value. */
export function instanceCountOf({ count }: Pick<ApiDeploymentStatus['deployment'], 'count'>): InstanceCount {
  return count === 'every' ? '' : count
}

/** Converts the form value to the API format. */
export function desiredCount(count: InstanceCount): number | 'every' {
  return count === '' ? 'every' : Number(count)
}

export function InstanceCountInput(props: { value: InstanceCount; onChange: (count: InstanceCount) => void }) {
  return (
    <NumberInput
      {...props}
      label="Instances"
      description="Leave empty to run one instance on every eligible node"
      min={0}
      max={10_000}
      allowDecimal={false}
    />
  )
}
