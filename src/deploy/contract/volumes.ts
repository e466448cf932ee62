import type { Deployment } from './deployment.ts'

type Mounter = Pick<Deployment, 'service' | 'volumes'>

/** Lists the data directories that a service uses: its own, followed by the others that hold its volumes. */
export function directoriesOf({ service, volumes = {} }: Mounter): string[] {
  return [...new Set([service, ...Object.values(volumes).map(({ directory }) => directory)])]
}
