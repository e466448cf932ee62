import { messageOf } from '../../base/errors.ts'
import type { ServiceHost, ServiceState } from '../../runtime/index.ts'
import type { DevScreen } from './dev-screen.ts'

/** Editors often write several times per save. */
export const DEBOUNCE_MS = 20

export interface ServiceReloadNeeds {
  services: ServiceHost
  screen: DevScreen
  wallMs: () => number
  /** Called after each successful reload. */
  onLoaded: (name: string) => Promise<void>
}

export interface ReloadedService {
  /** The code of a service outside a project may change its name. */
  name(): string
  state(): ServiceState | undefined
}

/**
 * Replaces a service's instances, and reports the result. Never rejects.
 * @param savedMs when the file was saved
 */
export async function reloadService(
  { services, screen, wallMs, onLoaded }: ServiceReloadNeeds,
  service: ReloadedService,
  savedMs: number,
): Promise<void> {
  const running = (): string[] =>
    service.state()?.instances.flatMap(({ id, state }) => (state === 'running' ? id : [])) ?? []

  screen.reloading()
  const before = new Set(running())
  let answeredMs: number | undefined
  // Measure the reload time up to the moment when the new instance is running. `restart` itself resolves later, once the old instance has
  // exited.
  const unsubscribe = services.onChange(() => {
    if (running().some((id) => !before.has(id))) answeredMs ??= wallMs()
  })

  try {
    await services.restart(service.name())
    screen.reloaded(service.name(), (answeredMs ?? wallMs()) - savedMs)
    await onLoaded(service.name()).catch((error: unknown) => screen.say(messageOf(error)))
  } catch (error) {
    screen.refused(service.name(), messageOf(error), running().length > 0)
  } finally {
    unsubscribe()
  }
}
