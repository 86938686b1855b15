"""Checks the dashboards, and runs their queries as Grafana would."""

import json
import math
import re
import string
import time

from stack import SHIPPED, require, wait_for

VALUES = {"job": "kelda", "instance": "node1", "topic": "orders", "group": "workers"}
# Queries of these metrics must return numbers, but the load and the faults need not raise them above 0.
MAY_BE_ZERO = re.compile(
    "kelda_(budget_|clock_skew|closed_replicas|gossip_announcements|otlp_exported|peer_throttled|shed|storage_reusable)"
    "|kelda_group_(expired|rebalances)|kelda_(compaction_|key_calls|key_index_used)|kelda_tier_(damaged|request_failures|upload_lag)"
    "|kelda_schedule_(failures|skips)|kelda_transactions_(aborted|conflicts|oldest|running|torn)|kelda_partition_stages"
)


def check_layout(name, panels):
    require(len({panel["id"] for panel in panels}) == len(panels), f"{name}: panels share an id")
    taken = set()
    for panel in panels:
        where = f"{name}: {panel['title']}"
        x, y, w, h = (panel["gridPos"][key] for key in "xywh")
        cells = {(column, row) for column in range(x, x + w) for row in range(y, y + h)}
        require(x + w <= 24 and not cells & taken, f"{where} overlaps another panel or the edge")
        taken |= cells
        if panel["type"] != "row":
            require(panel.get("description") and panel.get("targets"), f"{where} needs a description and a query")
            require(panel["datasource"]["uid"] == "${datasource}", f"{where} ignores the chosen data source")


def menu(stack, variable, query):
    function, argument = re.fullmatch(r"(label_values|query_result)\((.+)\)", query).groups()
    if function == "label_values":
        series, label = argument.rsplit(", ", 1)
        return stack.api(f"label/{label}/values", **{"match[]": series})
    found = stack.api("query", query=argument)["result"]
    labels = " ".join(f'{name}="{value}"' for series in found for name, value in series["metric"].items())
    return re.findall(variable["regex"].strip("/"), labels)


def variables(stack, name, dashboard):
    """The values of its variables, each of which its menu must offer."""
    chosen = {"__rate_interval": "10s"}
    for variable in dashboard["templating"]["list"]:
        if variable["type"] == "query":
            query = string.Template(variable["query"]).substitute(chosen)
            value = VALUES[variable["name"]]
            chosen[variable["name"]] = variable.get("allValue", value)
            require(value in menu(stack, variable, query), f"{name}: {query} lacks {value}")
    return chosen


def has_data(stack, since, query, legend):
    found = stack.api("query_range", query=query, start=since, end=time.time(), step=0.5)["result"]
    labels = re.findall(r"{{(\w+)}}", legend)
    names = [tuple(series["metric"].get(label) for label in labels) for series in found]
    require(all(map(all, names)) and len(set(names)) == len(names), f"the legend '{legend}' does not fit {query}: {names}")
    numbers = list(filter(math.isfinite, (float(value) for series in found for _, value in series["values"])))
    return any(numbers) or (numbers and MAY_BE_ZERO.search(query))


def check(stack, since):
    """Every query must have had data at some time after `since`."""
    paths = sorted((SHIPPED / "grafana/dashboards").glob("*.json"))
    expected = {"clients", "groups", "idle", "node", "overview", "schedules", "tables", "tier", "topic", "transactions"}
    require({path.stem for path in paths} >= expected, "a dashboard is missing")
    for path in paths:
        dashboard = json.loads(path.read_text())
        require(dashboard["uid"] == f"kelda-{path.stem}", f"{path.name}: links need the uid kelda-{path.stem}")
        check_layout(path.name, dashboard["panels"])
        chosen = variables(stack, path.name, dashboard)
        queries = [
            (string.Template(target["expr"]).safe_substitute(chosen), target.get("legendFormat", ""))
            for panel in dashboard["panels"]
            for target in panel.get("targets", [])
        ]
        wait_for(
            f"all {len(queries)} queries of {path.name} return data",
            lambda: [query for query, legend in queries if not has_data(stack, since, query, legend)],
        )
