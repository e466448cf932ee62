/** The Garage that buckets run by default, and that their tests build. The digest is that of its image's index, which covers all platforms. */
export const PINNED_GARAGE = {
  version: '2.5.0',
  digest: 'sha256:677e5b758e4425a325b811c425c026bf35a4bf42f7ddbaa773de3f4fd779a5a5',
} as const
