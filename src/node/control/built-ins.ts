import type { Component } from '../../base/component.ts'
import type { ServiceManager } from '../../runtime/index.ts'
import type { ServiceDefinition } from '../../service/index.ts'

/** Returns a component that offers the built-in services for as long as it runs. */
export function builtInServices(services: ServiceManager, definitions: readonly ServiceDefinition[]): Component {
  const stop = async (): Promise<void> => {
    await Promise.all(definitions.map(({ name }) => services.unregister(name)))
  }
  return {
    name: 'built-in services',
    async start() {
      await services.replace(definitions).catch(async (error: unknown) => {
        await stop()
        throw error
      })
    },
    stop,
  }
}
