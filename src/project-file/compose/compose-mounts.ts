import type { ComposeProject, ComposeService } from './compose-file.ts'
import { splitMounts } from './compose-options.ts'

/** An entry of `volumes`, and the service that lists it. */
export type ComposeMount = ComposeService['volumes'][number] & { owner: string }

/** Lists a service's volumes and bind mounts, including those that it takes from other services with `volumes_from`. */
export function mountsOf(
  project: ComposeProject,
  name: string,
  refuse: (problem: string) => void = () => {},
  visited: readonly string[] = [],
): ComposeMount[] {
  const service = project.services[name]
  if (!service || visited.includes(name)) return []
  const taken = (service.volumes_from ?? []).flatMap((entry) => {
    const { from, isReadOnly } = lenderOf(entry)
    const lender = project.services[from]
    const mounts = mountsOf(project, from, undefined, [...visited, name])
    if (!lender) refuse(`${entry} is not a service of this file; mount a named volume in both instead`)
    else if (splitMounts(project, lender).engineSocket.length > 0)
      refuse(`${from} mounts the engine's socket; list the mounts that this service needs under "volumes" instead`)
    else if (mounts.length === 0)
      refuse(`${from} lists no volumes, and those of its image are not shared; list their paths under its "volumes"`)
    return isReadOnly ? mounts.map((mount) => ({ ...mount, read_only: true })) : mounts
  })
  const own = splitMounts(project, service).volumes.map((mount) => ({ ...mount, owner: name }))
  return [...taken.filter(({ target }) => own.every((mount) => mount.target !== target)), ...own]
}

/** Whether another service takes a service's mounts with `volumes_from`. */
export function lendsVolumes({ services }: ComposeProject, name: string): boolean {
  return Object.values(services).some((service) => service.volumes_from?.some((entry) => lenderOf(entry).from === name))
}

function lenderOf(entry: string): { from: string; isReadOnly: boolean } {
  return { from: entry.replace(/^service:/, '').replace(/:r[ow]$/, ''), isReadOnly: entry.endsWith(':ro') }
}
