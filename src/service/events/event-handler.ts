import { RpcError } from '../../base/errors.ts'
import { issuesText, validated } from '../definition/schema-check.ts'
import type { Schema, SchemaIssue } from '../sdk/schema.ts'
import type { ServiceEvent } from '../sdk/service-events.ts'

/** Handles one event. Errors are only logged. */
export type EventHandler = (data: unknown, event: ServiceEvent) => Promise<void>

/** Wraps a handler so that the event's data is validated first. */
export function checkedHandler<Data>(
  handler: (data: Data, event: ServiceEvent) => void | Promise<void>,
  schema: Schema<unknown, Data> | undefined,
): EventHandler {
  return async (data, event) => {
    if (!schema) {
      await handler(data as Data, event)
      return
    }
    const checked = await validated(schema, data)
    if (checked.issues) throw mismatch(event.topic, checked.issues)
    await handler(checked.value, event)
  }
}

function mismatch(topic: string, issues: readonly SchemaIssue[]): RpcError {
  const message = `Data of event ${topic} does not match the schema: ${issuesText(issues)}`
  return new RpcError('P2P_RPC_INVALID_PARAMS', message)
}
