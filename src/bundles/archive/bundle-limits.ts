const MIB = 1_024 * 1_024

/** Bundle limits. They are also enforced when packing, so that every packed bundle can be unpacked. */
export const BUNDLE_LIMITS = {
  /** Size of the compressed bundle. */
  bundleBytesMax: 256 * MIB,
  /** Size of a compressed image layer. This is the largest entry that a ustar header can describe. */
  layerBytesMax: 8 * 1_024 * MIB - 1,
  layerUnpackedBytesMax: 64 * 1_024 * MIB,
  /** Size of the manifest's JSON, which is held in memory. */
  manifestBytesMax: 16 * MIB,
  fileCountMax: 65_536,
  segmentCountMax: 8_192,
  fileBytesMax: 256 * MIB,
  /** Total unpacked size of all files. */
  totalBytesMax: 512 * MIB,
  /**
   * Maximum path length in UTF-8 bytes. This is the limit of the ustar format, and is short enough for any file system unless the bundle is
   * unpacked into a very deep directory.
   */
  pathBytesMax: 255,
  /** Number of segments in a path. */
  depthMax: 24,
  /**
   * Maximum compression ratio. Source code compresses by a factor of about 10 and very repetitive text by about 50; deflate's maximum is
   * 1,032.
   */
  ratioMax: 200,
  /** The compression ratio is not checked if the unpacked bundle is smaller than this. */
  ratioFreeBytes: MIB,
} as const
