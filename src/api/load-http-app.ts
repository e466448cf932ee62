import { setFlagsFromString } from 'node:v8'
import type { HttpApp } from './http-app.ts'
import type { RouteNeeds } from './http-needs.ts'

/**
 * Loads and builds the application. Loading allocates many long-lived objects, which would make V8 permanently enlarge the young generation of
 * its heap by 5 MB. That growth is therefore disabled during loading, just as it is at startup (bin/p2p.cjs).
 */
export async function loadHttpApp(needs: RouteNeeds): Promise<HttpApp> {
  setFlagsFromString('--semi-space-growth-factor=1')
  try {
    return await (await import('./http-app.ts')).createHttpApp(needs)
  } finally {
    setFlagsFromString('--semi-space-growth-factor=2')
  }
}

/** Loads the application's modules ahead of the first request. */
export async function preloadHttpApp(): Promise<void> {
  await import('./http-app.ts')
}
