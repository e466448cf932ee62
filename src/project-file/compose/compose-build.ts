import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import type { ContainerProgram } from '../../service/index.ts'
import { isRemoteContext } from '../images/build-arguments.ts'
import type { ComposeService } from './compose-file.ts'
import { megabytes } from './compose-options.ts'
import type { ProjectContext } from './compose-storage.ts'

/** Returns a service's `image` or `build`. A service that names the image of another service's build gets that build. */
export function imageOf(
  context: ProjectContext,
  key: string,
  service: ComposeService,
): Pick<ContainerProgram, 'image' | 'build'> {
  const { project, refuse, environment } = context
  const { image } = service
  const untagged = (name: string | undefined) => name?.replace(/:latest$/, '')
  const tagsOf = (other: string, { image: own, build }: ComposeService): string[] =>
    build ? [own ?? `${project.name}-${other}`.toLowerCase(), ...(build.tags ?? [])] : []
  const [builder, source] = service.build
    ? [key, service]
    : (Object.entries(project.services).find((entry) =>
        tagsOf(...entry)
          .map(untagged)
          .includes(untagged(image)),
      ) ?? [])
  if (builder === undefined || !source?.build) return { image }
  const { build } = source
  const place = `services.${builder}.build`
  if (!isRemoteContext(build.context) && !existsSync(build.context))
    refuse(place, `${build.context} is not a directory on this machine; clone or create it`)
  const secrets = build.secrets.map(({ source: name, target = name }) => {
    const { file, content, environment: variable = '' } = project.secrets[name] ?? {}
    const value = content ?? environment[variable]
    if (file === undefined && value === undefined)
      refuse(`${place}.secrets`, `the variable ${variable} is not set; export it, or add it to .env`)
    return [target.replace(/^\/run\/secrets\//, ''), file === undefined ? { value: value ?? '' } : { file }] as const
  })
  // Compose fills in "Dockerfile" even if the context has only a Containerfile.
  const isDefault = build.dockerfile === 'Dockerfile' && !existsSync(resolve(build.context, 'Dockerfile'))
  return {
    build: {
      context: build.context,
      dockerfile: isDefault ? undefined : build.dockerfile,
      inline: build.dockerfile_inline,
      target: build.target || undefined,
      args: withoutNulls(build.args ?? {}),
      secrets: Object.fromEntries(secrets),
      ssh: build.ssh?.map((agent) =>
        typeof agent === 'string' ? agent.replace(/^([^=:]+): /, '$1=') : [agent.id, agent.path || []].flat().join('='),
      ),
      contexts: build.additional_contexts,
      cacheFrom: build.cache_from ?? undefined,
      cacheTo: build.cache_to ?? undefined,
      // A second build of the same image must find the first in the cache.
      noCache: builder === key ? build.no_cache : undefined,
      pull: build.pull,
      labels: build.labels,
      // Another Dockerfile may start from this image.
      tags: [source.image ?? [], build.tags ?? []].flat().filter((tag) => !tag.includes('@')),
      network: build.network || undefined,
      extraHosts: build.extra_hosts,
      shmMb: megabytes(build.shm_size),
      ulimits: build.ulimits,
    },
  }
}

/** Compose prints null for a variable that has no value in the user's environment. */
export function withoutNulls(values: Readonly<Record<string, string | null>>): Record<string, string> {
  return Object.fromEntries(Object.entries(values).filter((entry): entry is [string, string] => entry[1] !== null))
}
