package io.kelda.client;

import com.google.protobuf.DescriptorProtos.FileDescriptorProto;
import com.google.protobuf.DescriptorProtos.FileDescriptorSet;
import com.google.protobuf.Descriptors.Descriptor;
import com.google.protobuf.Descriptors.FileDescriptor;
import io.kelda.v1.Schema;
import java.util.LinkedHashMap;
import java.util.Map;

/** Makes the schemas that {@link Admin} gives to topics. */
public final class Schemas {
  private Schemas() {}

  /**
   * {@return the schema of a generated message, with its imports and rules}
   *
   * @param message such as {@code Order.getDescriptor()}
   */
  public static Schema of(Descriptor message) {
    var files = new LinkedHashMap<String, FileDescriptorProto>();
    add(message.getFile(), files);
    var set = FileDescriptorSet.newBuilder().addAllFile(files.values()).build();
    return Schema.newBuilder()
        .setDescriptorSet(set.toByteString())
        .setMessageName(message.getFullName())
        .build();
  }

  private static void add(FileDescriptor file, Map<String, FileDescriptorProto> files) {
    if (!files.containsKey(file.getName())) {
      file.getDependencies().forEach(imported -> add(imported, files));
      files.put(file.getName(), file.toProto());
    }
  }
}
