import { z } from 'zod'
import { isNodeId } from '../../base/cluster/identity.ts'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { SERVICE_NAME } from '../../deploy/contract/deployment-schemas.ts'
import { COMMAND_INPUT, SERVICE_COMMAND } from '../../deploy/contract/service-command.ts'
import { CONTROL_ACTIONS } from './schemas.ts'
import { UNUSED_DATA_ID } from '../../data/contract/unused-data.ts'

export const CONTROL_SERVICE_BODY = z.strictObject({
  worker_id: z.string().refine(isNodeId, 'is not a valid node ID').register(SCHEMA_DOCS, {
    description: 'ID of any node, or `coordinator` for the coordinator that receives the request',
  }),
  service_name: SERVICE_NAME,
  action: z.enum(CONTROL_ACTIONS),
})

export const RUN_COMMAND_BODY = SERVICE_COMMAND.extend({
  node: z.string().refine(isNodeId, 'is not a valid node ID').optional().register(SCHEMA_DOCS, {
    description:
      "Defaults to a node on which the service is healthy, preferably the node that receives the request. If there is no such node, defaults to the node that has the service's data",
  }),
})

export const TRANSFER_DATA_BODY = z.strictObject({
  node: z.string().refine(isNodeId, 'is not a valid node ID').optional().register(SCHEMA_DOCS, {
    description: 'Required only if the service has data on several nodes',
  }),
  volume: z.string().min(1).max(255).optional().register(SCHEMA_DOCS, {
    description: "Transfer the data directory that holds this volume of the service's project",
  }),
})

export const GET_SERVICE_QUERY = z.object({
  private: z
    .enum(['true', 'false'])
    .optional()
    .register(SCHEMA_DOCS, { description: 'With `true`, the response has `private_method_details`' }),
})

export const GIVE_COMMAND_INPUT_QUERY = z.strictObject({
  node: z.string().refine(isNodeId, 'is not a valid node ID').register(SCHEMA_DOCS, {
    description:
      "The node that runs the command. Use the `x-p2p-node` header of the response that streams the command's output",
  }),
  offset: z
    .string()
    .regex(/^\d{1,15}$/, 'must be a whole number')
    .transform(Number)
    .register(SCHEMA_DOCS, { description: 'Number of bytes already sent' }),
  is_last: z
    .enum(['true', 'false'])
    .optional()
    .register(SCHEMA_DOCS, { description: 'Whether to close standard input after this part' }),
  signal: COMMAND_INPUT.shape.signal,
})

export const RPC_QUERY = z.object({
  node: z.string().optional().register(SCHEMA_DOCS, {
    description: 'Where to run the call: a node ID, or coordinator, worker, local or remote',
  }),
})

export const UNUSED_DATA_QUERY = z.strictObject({ service: SERVICE_NAME.optional() })

export const KEEP_DATA_BODY = z.strictObject({
  from: UNUSED_DATA_ID.optional(),
  into: z.string().min(1).max(63).optional().register(SCHEMA_DOCS, {
    description:
      "The service's volume for the databases that no volume can hold at their present paths. Requires `from`",
  }),
})

export const KEEP_DATA_PREVIEW = z.object({ notes: z.array(z.string()), warnings: z.array(z.string()) })

export const RESTORE_DATA_BODY = z.strictObject({
  from: z.string().refine(isNodeId, 'is not a valid node ID').optional().register(SCHEMA_DOCS, {
    description:
      'Node to leave. Required only if the service is on several nodes and the unused data is on none of them',
  }),
})

export const CLUSTER_SERVICES_QUERY = z.strictObject({
  name: z.string().min(1).max(128).optional().register(SCHEMA_DOCS, { description: 'List only this service' }),
})
