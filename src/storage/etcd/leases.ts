import type { EtcdCallOptions, EtcdClient } from './client.ts'
import { failureKindOf } from './failure.ts'

/** Returns the ID of a new lease. It stays a string, because it does not fit in a JavaScript number. */
export async function grantLease(client: EtcdClient, ttlS: number, options: EtcdCallOptions = {}): Promise<string> {
  return (await client.call<{ ID: string }>('lease/grant', { TTL: ttlS }, { isRepeatable: true, ...options })).ID
}

/** Returns false if the lease has expired or been revoked, which etcd reports as a success without a TTL. */
export async function renewLease(client: EtcdClient, leaseId: string, options: EtcdCallOptions = {}): Promise<boolean> {
  const request = { ID: leaseId }
  const { TTL } = await client.call<{ TTL?: string }>('lease/keepalive', request, { isRepeatable: true, ...options })
  return Number(TTL ?? 0) > 0
}

/** Revokes a lease and deletes its keys. Succeeds if the lease is already gone. */
export async function revokeLease(client: EtcdClient, leaseId: string, options: EtcdCallOptions = {}): Promise<void> {
  try {
    await client.call('lease/revoke', { ID: leaseId }, { isRepeatable: true, ...options })
  } catch (error) {
    if (failureKindOf(error) !== 'lease-unknown') throw error
  }
}
