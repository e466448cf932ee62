import { compress, decompress } from '../deploy/index.ts'
import type { GatewayPlan } from './contract/gateway-admin.ts'

/** A message holds 8 MiB. Compression takes time, so a plan is compressed only if it must be. */
const PLAIN_BYTES_MAX = 7 * 1_024 * 1_024

/** Returns a plan as JSON, or as compressed JSON in base64. */
export async function encodePlan(plan: GatewayPlan): Promise<string> {
  const json = JSON.stringify(plan)
  return Buffer.byteLength(json) <= PLAIN_BYTES_MAX ? json : (await compress(json)).toString('base64')
}

export async function decodePlan(text: string): Promise<GatewayPlan> {
  const json = text.startsWith('{') ? text : await decompress(Buffer.from(text, 'base64'))
  return JSON.parse(json) as GatewayPlan
}
