import type { ServerResponse } from 'node:http'
import { context, trace } from '@opentelemetry/api'
import { PrometheusExporter } from '@opentelemetry/exporter-prometheus'
import { MeterProvider } from '@opentelemetry/sdk-metrics'
import { InMemorySpanExporter, NodeTracerProvider, type ReadableSpan, SimpleSpanProcessor } from '@opentelemetry/sdk-trace-node'
import { afterEach } from 'vitest'

/** One line of a Prometheus scrape. */
export interface Sample {
  readonly metric: string
  readonly labels: Readonly<Record<string, string>>
  readonly value: number
}

/** The metrics setup of an application that exports to Prometheus. */
export class Metrics {
  private readonly exporter = new PrometheusExporter({ preventServerStart: true })
  readonly provider = new MeterProvider({ readers: [this.exporter] })

  /** Returns the text of a scrape. */
  text(): Promise<string> {
    return new Promise((resolve) => {
      const response = { setHeader: () => undefined, end: resolve }
      this.exporter.getMetricsRequestHandler(undefined as never, response as unknown as ServerResponse)
    })
  }

  async samples(): Promise<Sample[]> {
    const lines = [...(await this.text()).matchAll(/^(\w+)(?:\{(.*)\})? (\S+)$/gm)]
    return lines.map(([, metric = '', labels = '', value]) => ({
      metric,
      labels: Object.fromEntries(Array.from(labels.matchAll(/(\w+)="(.*?)"/g), ([, label, text]) => [label, text])),
      value: Number(value),
    }))
  }

  /** Returns the sum of a metric over all series that have these labels. */
  async sum(metric: string, labels: Readonly<Record<string, string>> = {}): Promise<number> {
    const matching = (await this.samples()).filter(
      (sample) => sample.metric === metric && Object.entries(labels).every(([label, text]) => sample.labels[label] === text),
    )
    return matching.reduce((sum, { value }) => sum + value, 0)
  }
}

/** Returns a function that registers a tracer provider with the Node.js SDK's context manager, until the test ends. */
export function useTracing(): () => { provider: NodeTracerProvider; spans: () => ReadableSpan[] } {
  afterEach(() => {
    trace.disable()
    context.disable()
  })
  return () => {
    const exporter = new InMemorySpanExporter()
    const provider = new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] })
    provider.register()
    return { provider, spans: () => exporter.getFinishedSpans() }
  }
}
