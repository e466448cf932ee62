import { appFacts } from '../../builds/detect/app-facts.ts'
import { frameworkName } from '../../builds/detect/frameworks.ts'
import type { ImageLayout } from '../../builds/detect/image-layout.ts'
import { runtimesOf } from '../../builds/detect/runtime-pins.ts'
import { PORT_VARIABLE, PROXY } from './propose-port.ts'

/**
 * Whether to believe a Procfile or Compose file that declares no server for an app. Platforms start one anyway for PHP, or from a start script,
 * and a base image may expose a port. So this holds only for Node.js and Go, and only without any sign of a server.
 */
export async function mayBeWorker(folder: string, image: ImageLayout): Promise<boolean> {
  const runtimes = runtimesOf(folder)
  if (runtimes.length === 0 || !runtimes.every((each) => each === 'node' || each === 'go')) return false
  if (frameworkName(folder) !== undefined || image.ports.length > 0 || PROXY.test(image.base + image.startup))
    return false

  const { variables, signs, startup } = await appFacts(folder)
  const readsPort = [...variables.read].some((name) => name === 'PORT' || PORT_VARIABLE.test(name))
  const namesPort = (startup + image.startup).includes('PORT')
  return !(readsPort || namesPort || signs.port || signs.listens || signs.serveCommand)
}
