import { z } from 'zod'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'

export const ARTIFACT = z
  .object({
    digest: z.string().register(SCHEMA_DOCS, { description: 'SHA-256 of the bundle, lower-case hex' }),
    size_bytes: z.number(),
    service: z.string(),
    version: z.string(),
    asks: z.array(z.string()).register(SCHEMA_DOCS, {
      description:
        'Permissions that the bundle requires, in the format of `p2p deploy --grant`: `net`, `write=/var/lib/shop`',
    }),
    container: z
      .object({
        platform: z.string(),
        image: z.string().optional(),
        port: z.int().optional(),
        network: z.string().optional(),
      })
      .optional()
      .register(SCHEMA_DOCS, { description: 'Present for a container. `port` is the value of `p2p deploy --port`' }),
    stored_at_ms: z.number().register(SCHEMA_DOCS, { description: 'Unix milliseconds' }),
  })
  .register(SCHEMA_DOCS, { id: 'Artifact' })

export const ARTIFACTS = z.object({ artifacts: z.array(ARTIFACT) })

export const LAYER = z.object({
  diff_id: z.string().register(SCHEMA_DOCS, { description: 'SHA-256 of the uncompressed layer, lower-case hex' }),
  digest: z.string().register(SCHEMA_DOCS, { description: 'SHA-256 of the gzipped layer, lower-case hex' }),
  size_bytes: z.number(),
})

export const LAYERS = z.object({ layers: z.array(LAYER) })

export const DEPLOYED_IMAGES = z.object({
  images: z.array(
    z.object({
      service: z.string(),
      name: z.string().register(SCHEMA_DOCS, { description: 'As the deploy named it, such as `postgres:17`' }),
      config: z.string().register(SCHEMA_DOCS, { description: "The image's configuration, whose digest is its ID" }),
    }),
  ),
})

export const SEGMENTS = z.object({
  base: z
    .object({
      digest: z.string(),
      segments: z.array(z.object({ id: z.string(), file_count: z.int(), size_bytes: z.int() })),
    })
    .optional()
    .register(SCHEMA_DOCS, {
      description: 'Absent if the service has no bundle, or its newest bundle has no segments',
    }),
})

export const UPLOAD = z
  .object({
    digest: z.string(),
    size_bytes: z.number(),
    offset: z
      .number()
      .register(SCHEMA_DOCS, { description: 'Number of bytes received so far, which is the offset of the next part' }),
    artifact: ARTIFACT.optional().register(SCHEMA_DOCS, {
      description: 'Present once the upload is complete and verified',
    }),
    layer: LAYER.optional().register(SCHEMA_DOCS, { description: 'Replaces `artifact` for an image layer' }),
  })
  .register(SCHEMA_DOCS, { id: 'Upload' })
