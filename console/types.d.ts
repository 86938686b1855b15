// The types that the JSDoc of web/ names. tests/outside/console/check.sh generates `v1` and `Methods` from
// the protos.

type Child = Node | string | number | bigint | boolean | null | undefined | Child[];
type Word = string | number | bigint | false | null | undefined | Word[];
type Optional<T> = T | false | "" | null | undefined;
/** ProtoJSON writes a 64-bit integer as a string. */
type Numeric = string | number | bigint;
type Tone = "ok" | "warn" | "bad" | "info" | "muted";
type Query = Record<string, Numeric | undefined>;
type Values = Record<string, string>;
/** A record of a typed topic has its ProtoJSON, in base64 like its value, or why there is none. */
type Decoded = v1.LogRecordJson & { json?: string; error?: string };

type Attributes = {
  [Name in keyof HTMLElementEventMap as `on${Name}`]?: (
    event: HTMLElementEventMap[Name],
  ) => unknown;
} & Record<string, unknown>;

type ElementOf<Selector> = Selector extends `${infer Tag}.${string}`
  ? ElementOf<Tag>
  : Selector extends keyof HTMLElementTagNameMap
    ? HTMLElementTagNameMap[Selector]
    : HTMLElement;

interface ConnectError {
  code: string;
  message?: string;
  details?: { type: string; debug?: { reason?: string; metadata?: Values } }[];
}

interface View {
  /** The segments of the address after the section. */
  path: string[];
  query: URLSearchParams;
  /** Aborts when the user leaves. */
  signal: AbortSignal;
  /** Changes the address without opening the view anew. An empty value removes a parameter. */
  setQuery(changes: Query): void;
}

interface Column<Row> {
  /** Empty for a column of buttons. */
  title: Child;
  cell(row: Row): Child;
  numeric?: boolean;
  /** Left out on narrow screens. */
  wide?: boolean;
  /** Rows without a value come last. */
  sort?(row: Row): Numeric | undefined;
  /** Its values take a call of their own, so sorting by it needs that call for all rows. */
  isMeasured?: boolean;
}

interface TableOptions<Row> {
  label: string;
  /** A function gets the rows of the page. */
  columns: Column<Row>[] | ((rows: Row[]) => Column<Row>[]);
  /** Keeps the order in its address. */
  view?: View;
  empty?: Child | (() => Child);
  pageSize?: number;
  /** Called when the user asks for other rows. */
  onPage?(): void;
}

interface Table<Row> {
  element: HTMLElement;
  /** The page token to send to the node. */
  readonly token: string;
  readonly sortedBy: Column<Row> | undefined;
  set(rows: Row[], nextPageToken?: string): void;
  visible(): Row[];
  /** Goes back to the first page. */
  reset(): void;
}

interface Field {
  name: string;
  label: string;
  type?: "text" | "password" | "number" | "textarea" | "select" | "checkbox" | "datetime-local";
  value?: string;
  /** Pairs of value and text. */
  options?: (readonly string[])[];
  hint?: Child;
  placeholder?: string;
  required?: boolean;
  rows?: number;
  /** Takes half of a line. */
  half?: boolean;
  /** Whether the field is shown. */
  when?(values: Values): unknown;
}

interface FormOptions {
  title: string;
  wide?: boolean;
  intro?: Child;
  fields?: Optional<Field>[];
  submit: string;
  /** For a destructive action: the name that the user must type. */
  confirm?: string;
  /** Called after each input and each preview. It may throw for incomplete values. */
  command(values: Values): string;
  preview?(values: Values, signal: AbortSignal): Promise<Child>;
  /** Called after each preview. A text labels a box that the user must tick. */
  consent?(): Optional<string>;
  /** A string that it returns becomes a toast. The signal aborts when the dialog closes. */
  run(
    values: Values,
    task: { signal: AbortSignal; progress(state: Child): void },
  ): Promise<unknown>;
}
