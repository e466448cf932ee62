import { useQuery } from '@tanstack/react-query'
import type { Host } from '../../../src/api/types.ts'
import { HOST_PROBLEMS } from '../../../src/base/host-problems.ts'
import { pollEvery } from '../api/polling.ts'
import { call } from '../api/http.ts'
import type { Tone } from '../components/state.tsx'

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
export function useGateways() {
  return useQuery({
    queryKey: ['gateways'],
    queryFn: async ({ signal }) => (await call('GET /api/gateways', { signal })).gateways,
    refetchInterval: pollEvery(EVERY_MS),
  })
}

const TONES: Record<NonNullable<Host['state']>, Tone> = { well: 'ok', degraded: 'warn', down: 'bad', paused: 'off' }

/** Returns the tone and a short label for the state of a host. */
export function hostState({ state = 'well', trouble }: Host): { tone: Tone; word: string } {
  return { tone: TONES[state], word: trouble ? HOST_PROBLEMS[trouble.what] : state === 'paused' ? 'paused' : 'healthy' }
}

/** Returns the URL to open in a browser, or undefined for a wildcard host. */
export function addressOf({ host, certificate }: Host): string | undefined {
  if (host.startsWith('*')) return undefined
  // Without a publicly trusted certificate, HTTPS would show a browser warning.
  return `${certificate?.is_public ? 'https' : 'http'}://${host}`
}
