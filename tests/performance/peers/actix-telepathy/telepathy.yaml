custom_serializer: "Packed"
