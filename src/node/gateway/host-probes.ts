import { Resolver } from 'node:dns/promises'
import { toBase64Url } from '../../base/binary/bytes.ts'
import { systemCode } from '../../base/system/system-errors.ts'
import type { HostProbes } from '../../gateway/coordinator/index.ts'
import { createChallengeProbes, mayBeCalledBack } from '../../pki/coordinator/index.ts'
import { systemRandom } from '../../platform/index.ts'

const RESOLVER = { timeout: 2_000, tries: 2 }

/** Creates the network probes for checking hostnames. They contact only this machine and publicly reachable addresses. */
export function createHostProbes(): HostProbes {
  return {
    async resolve(name, signal) {
      const addresses = await createChallengeProbes().resolve(name, signal)
      return addresses.filter((address) => mayBeCalledBack(address, true))
    },
    async domainOf(name) {
      // Use a new resolver each time, because the system resolver may cache a negative response for minutes.
      const resolver = new Resolver(RESOLVER)
      const labels = name.split('.')
      for (let at = 0; at < labels.length - 1; at++) {
        const domain = labels.slice(at).join('.')
        try {
          if ((await resolver.resolveNs(domain)).length > 0) return domain
        } catch (error) {
          const code = systemCode(error)
          if (code !== 'ENOTFOUND' && code !== 'ENODATA') throw error
        }
      }
      return undefined
    },
    async ask(address, { name, port, thumbprint }, signal) {
      const token = toBase64Url(systemRandom.bytes(16))
      const question = {
        identifier: { type: 'dns', value: name },
        token,
        keyAuthorization: `${token}.${thumbprint}`,
      } as const
      await createChallengeProbes({ httpPort: port }).http(address, question, signal)
    },
  }
}
