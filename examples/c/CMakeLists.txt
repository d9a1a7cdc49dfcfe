cmake_minimum_required(VERSION 3.16)
project(lock C)

find_package(ZooKeeper 3.9 REQUIRED COMPONENTS mt)
find_package(Threads REQUIRED)

add_executable(lock lock.c)
target_link_libraries(lock PRIVATE ZooKeeper::mt Threads::Threads)
