import { once } from 'node:events'
import type { AddressInfo, Server } from 'node:net'
import { LISTEN_BACKLOG } from '../../base/net/listen-backlog.ts'

/** Listens on the first of the ports that is free, or else on any port. @throws a system error */
export async function listenOnFirstFree(server: Server, host: string, ports: readonly number[]): Promise<number> {
  for (let attempt = 0; ; attempt++) {
    const port = ports[attempt] ?? 0
    try {
      await once(server.listen(port, host, LISTEN_BACKLOG), 'listening')
      return (server.address() as AddressInfo).port
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException
      if (port === 0 || (code !== 'EADDRINUSE' && code !== 'EACCES')) throw error
    }
  }
}
