import { useQuery } from '@tanstack/react-query'
import type { ApiGateway, ApiHost } from '../../../src/api/types.ts'
import { hostProblemText } from '../../../src/base/net/host-problems.ts'
import { pollEvery } from '../api/polling.ts'
import { call } from '../api/http.ts'
import type { Tone } from '../components/tone.ts'

const EVERY_MS = 4_000

/** Polls the hosts that gateways route to services. */
export function useHosts(everyMs = EVERY_MS) {
  return useQuery({
    queryKey: ['hosts'],
    queryFn: async ({ signal }) => (await call('GET /api/hosts', { signal })).hosts,
    refetchInterval: pollEvery(everyMs),
  })
}

/** Polls the gateways. */
export function useGateways(everyMs = EVERY_MS) {
  return useQuery({
    queryKey: ['gateways'],
    queryFn: async ({ signal }) => (await call('GET /api/gateways', { signal })).gateways,
    refetchInterval: pollEvery(everyMs),
  })
}

const TONES: Record<NonNullable<ApiHost['state']>, Tone> = { well: 'ok', degraded: 'warn', down: 'bad', paused: 'off' }

/** Returns the tone and a short label for the state of a host. */
export function hostState({ state = 'well', trouble, dns }: ApiHost): { tone: Tone; word: string } {
  if (state === 'well' && !trouble && dns?.problem !== undefined) return { tone: 'warn', word: 'DNS problem' }
  return { tone: TONES[state], word: trouble ? hostProblemText(trouble) : state === 'paused' ? 'paused' : 'healthy' }
}

/** Returns the URL to open in a browser, or undefined for a wildcard host. */
export function addressOf({ host, certificate }: ApiHost, gateway?: ApiGateway): string | undefined {
  if (host.startsWith('*')) return undefined
  // Without a publicly trusted certificate, HTTPS would show a browser warning.
  const [scheme, port, usual] = certificate?.is_public
    ? ['https', gateway?.https_port, 443]
    : ['http', gateway?.http_port, 80]
  // A proxy in front of the gateway is assumed to use the usual ports.
  const isDirect = gateway?.trusted_proxies.length === 0 && gateway.proxy_protocol === undefined
  return `${scheme}://${isDirect && port !== usual ? host.replace(/(?=\/|$)/, `:${port}`) : host}`
}
