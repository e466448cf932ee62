import type { Component } from '../../base/component.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Membership } from '../../base/cluster/member.ts'
import type { Authority } from './authority.ts'

/** Writes the leader's state files, and rewrites them when the root CA or the node's address changes, because the files contain both. */
export function createStateFileWriter(
  { authority, membership, log }: { authority: Authority; membership: Membership; log: Logger },
  { url }: { url: () => string },
): Component {
  const { ca } = authority
  const contents = (): string => `${ca.trust.ca_fingerprint} ${url()}`
  let written = ''
  const unsubscribe: (() => void)[] = []
  let last: Promise<unknown> = Promise.resolve()

  function write(): void {
    if (contents() === written) return
    written = contents()
    last = last
      .then(() => authority.writeStateFiles(url()))
      .catch((error: unknown) => log.error('Failed to write operator credential file', { error }))
  }

  return {
    name: 'state files',
    async start() {
      written = contents()
      await authority.writeStateFiles(url())
      const own = membership.self().record.nodeId
      unsubscribe.push(
        ca.onTrustChange(write),
        // When this machine's address changes, so does the node's own gossip record.
        membership.onChange(({ member }) => {
          if (member.record.nodeId === own) write()
        }),
      )
      write()
    },
    async stop() {
      for (const stop of unsubscribe.splice(0)) stop()
      await last
    },
  }
}
