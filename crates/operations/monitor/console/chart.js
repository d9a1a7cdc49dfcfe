// Draws a line chart of up to one hour, with a marker for each event.

import { byId, element, setAttributes } from './dom.js';
import * as format from './format.js';

/** @import { Sample, Timeline } from './responses' */

/**
 * @typedef {object} Chart
 * @property {string} id
 * @property {string[]} columns The timeline's columns to draw; one or two.
 * @property {(...values: number[]) => number} aggregate Combines the values of a bucket.
 * @property {(values: string[]) => string} describe Returns the caption of a point.
 */

export const MAX_RANGE_MS = 3_600_000;
const MIN_RANGE_MS = 300_000;
const BUCKET_MS = 30_000;
const WIDTH = 300;
const HEIGHT = 100;
const MARGIN = 3;

/** The id of the chart under the pointer. It is not redrawn while the user reads a value. */
let hoveredId = '';

/**
 * @param {Chart} chart
 * @param {Timeline} timeline
 */
export function drawChart(chart, { columns, samples, events }) {
  if (hoveredId === chart.id) return;

  const indexes = chart.columns.map(name => 1 + columns.indexOf(name));
  const series = samples.map(sample => [sample[0], ...indexes.map(index => sample[index])]);
  const points = downsample(series, chart.aggregate);
  const max = Math.max(0, ...points.flatMap(point => point.slice(1)));
  const latest = points.at(-1);
  const endMs = latest?.[0] ?? Date.now();
  const rangeMs = latest ? Math.max(MIN_RANGE_MS, endMs - series[0][0]) : MAX_RANGE_MS;

  /** @param {number} ms */
  const toX = ms => WIDTH * (1 - (endMs - ms) / rangeMs);
  /** @param {number} value */
  const toY = value => MARGIN + (HEIGHT - 2 * MARGIN) * (1 - value / (max || 1));

  const label = `The last ${format.duration(rangeMs)}; at most ${format.number(max)}`;
  const svg = svgElement('svg', {
    viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
    preserveAspectRatio: 'none',
    role: 'img',
    'aria-label': `${label}; ${captionText(chart, latest)}`,
  });
  for (const event of events) {
    const x = toX(event.at_ms);
    if (x > 0) svg.append(svgElement('line', { x1: x, x2: x, y1: 0, y2: HEIGHT }));
  }
  for (const line of indexes.keys()) {
    const segments = points.map(([ms, ...values], index) => {
      // A gap in time, such as a restart, is a gap in the line.
      const isJoined = index > 0 && ms - points[index - 1][0] < 2 * BUCKET_MS;
      return `${isJoined ? 'L' : 'M'}${toX(ms)} ${toY(values[line])}`;
    });
    svg.append(svgElement('path', { d: segments.join(''), class: line ? 'second' : 'first' }));
  }

  const caption = element('span', captionText(chart, latest));
  svg.addEventListener('pointermove', event => {
    const box = svg.getBoundingClientRect();
    const ms = endMs - (rangeMs * (box.right - event.clientX)) / box.width;
    const [nearest] = points.toSorted((a, b) => Math.abs(a[0] - ms) - Math.abs(b[0] - ms));
    hoveredId = chart.id;
    caption.textContent = captionText(chart, nearest);
  });
  svg.addEventListener('pointerleave', () => {
    hoveredId = '';
    caption.textContent = captionText(chart, latest);
  });

  const start = element('span', `${format.duration(rangeMs)} ago`);
  byId(chart.id).replaceChildren(element('span', max, 'soft'), svg);
  byId(`${chart.id}-axis`).replaceChildren(start, caption, element('span', 'now'));
}

/**
 * Returns one point per bucket, at the time of its last sample.
 * @param {Sample[]} samples
 * @param {Chart['aggregate']} aggregate
 */
function downsample(samples, aggregate) {
  /** @type {Map<number, Sample[]>} */
  const buckets = new Map();
  for (const sample of samples) {
    const key = Math.floor(sample[0] / BUCKET_MS);
    buckets.set(key, [...(buckets.get(key) ?? []), sample]);
  }

  return Array.from(buckets.values(), bucket => {
    const [times, ...columns] = bucket[0].map((_, index) => bucket.map(sample => sample[index]));
    return [Math.max(...times), ...columns.map(values => aggregate(...values))];
  });
}

/**
 * @param {Chart} chart
 * @param {Sample | undefined} point
 */
function captionText(chart, point) {
  if (!point) return 'No data yet.';
  const [ms, ...values] = point;
  return `${format.time(ms)}: ${chart.describe(values.map(format.number))}`;
}

/**
 * @param {'svg' | 'line' | 'path'} tag
 * @param {Record<string, string | number>} attributes
 * @returns {SVGElement}
 */
function svgElement(tag, attributes) {
  const created = document.createElementNS('http://www.w3.org/2000/svg', tag);
  setAttributes(created, attributes);
  return created;
}
