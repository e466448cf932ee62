import { createHash } from 'node:crypto'
import { z } from 'zod'
import type { ImageProgram } from '../../service/index.ts'
import { BUNDLE_LIMITS } from '../archive/bundle-limits.ts'

const SHA256 = z.string().regex(/^[0-9a-f]{64}$/)

/** The image in a bundle of kind `container`. Its layers are separate artifacts. */
export const BUNDLE_IMAGE = z.strictObject({
  /** The image's configuration, byte for byte, because its digest is the image ID. */
  config: z.string().max(1_024 * 1_024),
  /** The layers, base layer first. */
  layers: z
    .array(
      z.strictObject({ diffId: SHA256, digest: SHA256, sizeBytes: z.int().min(1).max(BUNDLE_LIMITS.layerBytesMax) }),
    )
    .max(256),
  /** The value of `--port`, which later deploys keep. */
  port: z.int().min(1).max(65_535).optional(),
})

export type BundleImage = z.infer<typeof BUNDLE_IMAGE>

/** An image that a Dockerfile starts from or copies from. */
export const BASE_IMAGE = BUNDLE_IMAGE.omit({ port: true }).extend({ name: z.string().max(1_024) })

export type BaseImage = z.infer<typeof BASE_IMAGE>

/** The parts of an image's configuration that P2P Core reads (OCI Image Format Specification, config.md). Durations are in nanoseconds. */
const IMAGE_CONFIG = z.object({
  os: z.string().regex(/^\w{1,32}$/),
  architecture: z.string().regex(/^\w{1,32}$/),
  created: z.string().nullish(),
  rootfs: z.object({ diff_ids: z.array(z.string().regex(/^sha256:[0-9a-f]{64}$/)).nullish() }),
  config: z
    .object({
      Entrypoint: z.array(z.string()).nullish(),
      // Signed bundles exist in which these three were never validated, and they must still run.
      Env: z.array(z.string()).nullish().catch(undefined),
      Shell: z.array(z.string()).nullish().catch(undefined),
      OnBuild: z.array(z.string()).nullish().catch(undefined),
      Cmd: z.array(z.string()).nullish(),
      ExposedPorts: z.record(z.string(), z.unknown()).nullish(),
      Volumes: z.record(z.string(), z.unknown()).nullish(),
      Healthcheck: z
        .object({
          Test: z.array(z.string()).nullish(),
          Interval: z.number().optional(),
          Timeout: z.number().optional(),
          StartPeriod: z.number().optional(),
          Retries: z.number().optional(),
        })
        .nullish(),
    })
    .nullish(),
})

export type ImageConfig = NonNullable<z.infer<typeof IMAGE_CONFIG>['config']> & {
  /** `sha256:` followed by the digest of the configuration. */
  id: string
  platform: string
  created: string | undefined
  /** SHA-256 of each uncompressed layer, in hexadecimal, base layer first. */
  diffIds: string[]
}

/** @throws {Error} if the text is not an image configuration */
export function parseImageConfig(text: string): ImageConfig {
  const { data, error } = IMAGE_CONFIG.safeParse(JSON.parse(text))
  if (!data) throw new Error(`${error.issues[0]?.path.join('.')}: ${error.issues[0]?.message}`)
  return {
    ...data.config,
    id: `sha256:${createHash('sha256').update(text).digest('hex')}`,
    platform: `${data.os}/${data.architecture}`,
    created: data.created ?? undefined,
    diffIds: (data.rootfs.diff_ids ?? []).map((id) => id.slice('sha256:'.length)),
  }
}

/** Other variables could hold secrets. */
const PROGRAM_VARIABLE = /^(PATH|PGDATA|PGTARGET|\w{1,32}_(?:MAJOR|VERSION))=(.{0,1024})$/

export function programIn({ Env, Cmd, Entrypoint }: Pick<ImageConfig, 'Env' | 'Cmd' | 'Entrypoint'>): ImageProgram {
  const variables = (Env ?? []).flatMap((text) => {
    const [, name, value = ''] = PROGRAM_VARIABLE.exec(text) ?? []
    return name === undefined ? [] : [[name, value] as const]
  })
  const isOfficial = /^(?:\/usr\/local\/bin\/)?docker-entrypoint\.sh$/.test(Entrypoint?.join(' ') ?? '')
  return {
    env: Object.fromEntries(variables),
    command: Cmd?.[0] ?? Entrypoint?.[0] ?? '',
    ...(isOfficial && { hasOfficialEntryPoint: true }),
  }
}
