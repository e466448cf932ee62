import { type ControlStore, getJson, jsonValue, put } from '../../base/store/control-store.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { createLocalCertificate } from '../../pki/index.ts'
import type { TlsIdentity } from '../../runtime/index.ts'

const KEY_PREFIX = 'services/database-certificates/'

/** Returns a function for the certificate of a local address. It is stored, because running apps trust exactly that certificate. */
export function databaseCertificates(store: ControlStore): (address: string) => Promise<TlsIdentity> {
  const queue = new SerialQueue()

  return (address) =>
    queue.run(async () => {
      const stored = await getJson<TlsIdentity>(store, KEY_PREFIX + address)
      if (stored) return stored

      // Older versions of node-postgres verify `localhost` in place of any IP address.
      const created = createLocalCertificate(`Databases at ${address}`, {
        dnsNames: ['localhost'],
        ipAddresses: [address],
      })
      await put(store, KEY_PREFIX + address, jsonValue(created))
      return created
    })
}
