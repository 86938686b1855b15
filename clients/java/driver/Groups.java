import com.google.gson.JsonObject;
import io.kelda.client.Admin;
import io.kelda.client.Member;
import io.kelda.v1.UpdateGroupRequest;
import java.util.List;

/** The driver's operations that declare consumer groups. */
final class Groups {
  private Groups() {}

  static JsonObject create(Admin admin, JsonObject request) {
    var builder = admin.newGroup(Json.text(request, "group"), Json.text(request, "topic"));
    Json.field(request, "mode").ifPresent(it -> builder.mode(Member.Mode.parse(it.getAsString())));
    Json.field(request, "filter").ifPresent(it -> builder.filter(it.getAsString()));
    Json.millis(request, "lease_ms").ifPresent(builder::lease);
    Json.integer(request, "attempts_max").ifPresent(builder::attemptsMax);
    if (Json.flag(request, "if_not_exists")) {
      builder.ifNotExists();
    }
    var answer = builder.create();
    var declared = List.copyOf(answer.getGroup().getDeclaredList());
    return Json.object("created", answer.getCreated(), "declared", declared);
  }

  static JsonObject update(Admin admin, JsonObject request) {
    var update = UpdateGroupRequest.newBuilder().setGroup(Json.text(request, "group"));
    Json.field(request, "filter").ifPresent(it -> update.setFilter(it.getAsString()));
    Json.list(request, "undeclare").forEach(it -> update.addUndeclare(it.getAsString()));
    update.setValidateOnly(Json.flag(request, "validate_only"));
    var group = admin.updateGroup(update.build());
    return Json.object("declared", List.copyOf(group.getDeclaredList()));
  }
}
