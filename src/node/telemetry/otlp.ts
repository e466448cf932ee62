import { hostname } from 'node:os'
import type { Logger } from '../../base/logging/log.ts'
import { percentDecoded } from '../../base/secrets/secret-forms.ts'
import { VERSION } from '../../base/version.ts'
import type { NodeConfig } from '../../config/index.ts'
import { createHttpPost, systemClock, systemRandom } from '../../platform/index.ts'
import { currentTraceId } from '../../service/index.ts'
import { OtlpExporter } from '../../telemetry/index.ts'

/**
 * Creates an exporter for the configured OpenTelemetry collector, or returns undefined if none is configured.
 * @param headers `Name=value,Name=value` with percent-encoded values, as in OTEL_EXPORTER_OTLP_HEADERS
 */
export function otlpExporterOf(
  config: NodeConfig,
  headers: string | undefined,
  log: () => Logger,
): OtlpExporter | undefined {
  const { otlp, nodeId, role } = config
  if (!otlp) return undefined
  const { endpoint, metricsEveryMs, traceRatio } = otlp
  return new OtlpExporter(
    {
      clock: systemClock,
      random: systemRandom,
      log,
      traceId: currentTraceId,
      post: createHttpPost(endpoint, headersOf(headers ?? '')),
    },
    { nodeId, role, softwareVersion: VERSION, hostname: hostname(), metricsEveryMs, traceRatio },
  )
}

/** Parses headers. Malformed pairs are skipped silently, because they may contain secrets. */
export function headersOf(text: string): Record<string, string> {
  const pairs = text.split(',').map((pair) => /^\s*([!#$%&'*+.^_`|~\w-]+)\s*=\s*(.*?)\s*$/.exec(pair))
  return Object.fromEntries(
    pairs.flatMap((pair): [string, string][] => {
      const value = percentDecoded(pair?.[2] ?? '')
      return pair?.[1] !== undefined && /^[\t\x20-\x7e]+$/.test(value) ? [[pair[1].toLowerCase(), value]] : []
    }),
  )
}
