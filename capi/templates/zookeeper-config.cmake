# find_package(ZooKeeper COMPONENTS mt st) defines a target for each library that is installed:
#
#   ZooKeeper::mt, ZooKeeper::mt_static   with threads and the synchronous calls
#   ZooKeeper::st, ZooKeeper::st_static   for an application with its own event loop

# REALPATH, since CMake may have come through the link /lib, beside which there are no headers.
get_filename_component(_zookeeper_libdir "${CMAKE_CURRENT_LIST_DIR}/../.." REALPATH)
get_filename_component(_zookeeper_includedir "@INCLUDEDIR@" ABSOLUTE BASE_DIR "${_zookeeper_libdir}")

foreach(_zookeeper_kind mt st)
  set(_zookeeper_file "${_zookeeper_libdir}/libzookeeper_${_zookeeper_kind}")
  set(_zookeeper_target ZooKeeper::${_zookeeper_kind})
  if(EXISTS "${_zookeeper_file}.so" AND NOT TARGET ${_zookeeper_target})
    add_library(${_zookeeper_target} SHARED IMPORTED)
    add_library(${_zookeeper_target}_static STATIC IMPORTED)
    set_target_properties(${_zookeeper_target} PROPERTIES
      IMPORTED_LOCATION "${_zookeeper_file}.so"
      IMPORTED_SONAME "libzookeeper_${_zookeeper_kind}.so.2")
    set_target_properties(${_zookeeper_target}_static PROPERTIES
      IMPORTED_LOCATION "${_zookeeper_file}.a"
      INTERFACE_LINK_LIBRARIES "pthread;dl;m")
    set_property(TARGET ${_zookeeper_target} ${_zookeeper_target}_static PROPERTY
      INTERFACE_INCLUDE_DIRECTORIES "${_zookeeper_includedir}" "${_zookeeper_includedir}/zookeeper")
    if(_zookeeper_kind MATCHES "mt")
      set_property(TARGET ${_zookeeper_target} ${_zookeeper_target}_static PROPERTY
        INTERFACE_COMPILE_DEFINITIONS THREADED)
    endif()
  endif()
endforeach()

foreach(_zookeeper_kind IN LISTS ${CMAKE_FIND_PACKAGE_NAME}_FIND_COMPONENTS)
  if(TARGET ZooKeeper::${_zookeeper_kind})
    set(${CMAKE_FIND_PACKAGE_NAME}_${_zookeeper_kind}_FOUND TRUE)
  elseif(${CMAKE_FIND_PACKAGE_NAME}_FIND_REQUIRED_${_zookeeper_kind})
    set(${CMAKE_FIND_PACKAGE_NAME}_FOUND FALSE)
    set(${CMAKE_FIND_PACKAGE_NAME}_NOT_FOUND_MESSAGE
      "libzookeeper_${_zookeeper_kind}.so is not in ${_zookeeper_libdir}; install its development package")
  endif()
endforeach()

unset(_zookeeper_file)
unset(_zookeeper_includedir)
unset(_zookeeper_libdir)
unset(_zookeeper_target)
